//! What needs no cluster. `cluster-tests/clients/s3` tests the calls with a real client.

use crate::checksum::{Algorithm, FULL_OBJECT};
use crate::error::refusal;
use crate::limits::KEEPALIVE_INTERVAL;
use crate::reply::{keep_alive, streamed};
use crate::signature::PAYLOAD_HASH;
use crate::xml::DECLARATION;
use crate::{frames, link, signed_link};
use bytes::Bytes;
use ebla_gateway::Budget;
use futures::{TryStreamExt as _, stream};
use hyper::HeaderMap;
use s3s::Body;
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);

async fn text_of(body: Body) -> Option<String> {
    String::from_utf8(body.try_collect::<Vec<_>>().await.ok()?.concat()).ok()
}

#[test]
fn a_link_has_the_signature_of_the_example_in_the_manual_of_s3() {
    let keys = ("AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY");
    let query = link::signed_query(
        ("GET", "examplebucket.s3.amazonaws.com", "/test.txt", None),
        keys,
        1_369_353_600_000,
        DAY,
    )
    .unwrap();
    assert!(query.ends_with("=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404"), "{query}");
}

#[test]
fn a_link_signs_its_extra_parameter_and_its_path_without_normalization() {
    let request =
        ("GET", "files.example.com", "/media/a/../b%20c%2B%C3%A4", Some("x-id=PathStyle".to_owned()));
    assert_eq!(
        link::signed_query(request, ("ebla", "ebla"), 1_798_625_081_000, DAY).unwrap(),
        "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=ebla%2F20261230%2Fus-east-1%2Fs3%2Faws4_request\
         &X-Amz-Date=20261230T100441Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host&x-id=PathStyle\
         &X-Amz-Signature=60a84d65610631d445862a4d915b535b0dd3cc4f3ee3e09e283e226c7e6bc64d"
    );
}

#[test]
fn a_link_has_the_host_that_a_browser_sends() {
    let link = |endpoint, expires| signed_link(endpoint, "GET", ("b", "a b/+"), ("k", "s"), expires);
    assert!(link("https://Host:443/", DAY).unwrap().starts_with("https://host/b/a%20b/%2B?"));
    for endpoint in ["host:1", "ftp://host", "http://host/path", "http://user@host"] {
        assert!(link(endpoint, DAY).is_err(), "{endpoint}");
    }
    assert!(link("http://host", 8 * DAY).is_err() && link("http://host", Duration::ZERO).is_err());
}

#[test]
fn the_crcs_of_parts_give_that_of_the_file() {
    let bytes: Vec<u8> = (0..=255).collect();
    for algorithm in [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64Nvme] {
        let sum = |bytes: &[u8]| {
            let mut hasher = algorithm.hasher();
            hasher.add(bytes);
            (hasher.finish(), bytes.len() as u64)
        };
        for cut in 0..=bytes.len() {
            assert_eq!(
                algorithm.combine(FULL_OBJECT, &[sum(&bytes[..cut]), sum(&bytes[cut..])]).value,
                sum(&bytes).0
            );
        }
    }
}

#[tokio::test]
async fn unsigned_frames_are_cut_and_signed_ones_are_bounded() {
    let pass = |kind: &str, body: &'static str| {
        let mut headers = HeaderMap::new();
        headers.insert(PAYLOAD_HASH, format!("STREAMING-{kind}").parse().unwrap());
        let body = streamed(stream::iter(body.bytes().map(|byte| Ok(Bytes::from(vec![byte])))));
        text_of(frames::bounded(&headers, body, &Budget::new(1 << 30)))
    };
    let (unsigned, signed, body) =
        ("UNSIGNED-PAYLOAD-TRAILER", "AWS4-HMAC-SHA256-PAYLOAD", "2\r\nab\r\n0\r\nx:y\r\n");
    assert_eq!(pass(unsigned, body).await.unwrap(), "1\r\na\r\n1\r\nb\r\n0\r\nx:y\r\n");
    assert_eq!(pass(signed, body).await.unwrap(), body);
    assert_eq!(pass(unsigned, "1\r\nab\r\n").await, None);
    assert_eq!(pass(signed, "1000001;chunk-signature=\r\n").await, None);
}

#[tokio::test]
async fn a_long_call_has_its_error_in_the_body() {
    let work = async {
        tokio::time::sleep(KEEPALIVE_INTERVAL * 3 / 2).await;
        tokio::time::sleep(KEEPALIVE_INTERVAL * 5).await;
        Err(refusal!(SlowDown, "<"))
    };
    let text = text_of(keep_alive(work).await.unwrap().body).await.unwrap();
    assert!(
        text.strip_prefix(DECLARATION)
            .unwrap()
            .trim_start()
            .starts_with("<Error><Code>SlowDown</Code><Message>&lt;<"),
        "{text}"
    );
}
