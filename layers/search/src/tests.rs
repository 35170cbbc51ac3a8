//! Indexes in temporary directories, without a cluster.

use crate::index::{Files, Found, Place, Wanted, collect, survey};
use crate::limits::VARIANTS_MAX;
use crate::model::Model;
use crate::query::{Matcher, Plan, Request, Statistics};
use crate::words::Revision;
use crate::{Choice, Settings};
use ebla_client::{Hlc, v1};
use ebla_feed::Progress;
use ebla_keys::Key;
use ebla_schema::Schema;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

fn model() -> Arc<Model> {
    let schema = Schema::json("title text, tags text[], price decimal(6,1), sold boolean".parse().unwrap());
    let list = |names: &str| names.split(' ').map(str::to_owned).collect();
    let choice = Choice {
        texts: list("title^2:english tags"),
        facets: list("tags sold"),
        filters: list("price"),
        synonyms: ["tv, television", "nyc, new york", "sofa => couch", "自動車, 車両"]
            .map(str::to_owned)
            .into(),
        ..Choice::default()
    };
    Arc::new(
        Model::new(&json!(Settings::new(&choice, Some(&schema)).unwrap()).to_string(), Some(schema)).unwrap(),
    )
}

fn row(key: &str, value: &serde_json::Value) -> v1::Row {
    v1::Row { key: key.to_owned().into(), value: value.to_string().into(), ts: 1, ..Default::default() }
}

fn open(dir: &Path, key: Option<&Key>) -> Files {
    Files::open((dir, &Default::default()), &model(), key, 16 << 20).unwrap()
}

fn write<'a>(files: &mut Files, rows: impl IntoIterator<Item = &'a v1::Row>) {
    let changes: Vec<_> = rows
        .into_iter()
        .map(|row| v1::ChangedRow { key: row.key.clone(), old: None, new: Some(row.clone()) })
        .collect();
    let mut progress = Progress::default();
    progress.checkpoint = Hlc(7);
    files.apply(&changes).and_then(|()| files.commit(&progress)).unwrap();
}

fn request(query: &str) -> v1::SearchRequest {
    v1::SearchRequest { query: query.to_owned(), ..Default::default() }
}

fn search(parts: &[Files], request: &Request, after: Option<Place>, hits: usize) -> (Found, Plan) {
    let (mut statistics, mut found) = (Statistics::default(), Found::default());
    parts.iter().for_each(|part| statistics.add(survey(&part.snapshot, request).unwrap()));
    statistics.truncate(VARIANTS_MAX);
    assert!(statistics.fits(request));
    let (plan, wanted) = (Plan::new(request, &statistics), Wanted { after, hits, now_ms: 0 });
    parts.iter().for_each(|part| found.add(collect(&part.snapshot, request, &plan, &wanted).unwrap(), hits));
    (found, plan)
}

fn some(random: &mut SmallRng, pieces: &str, most: usize) -> Vec<String> {
    let pieces: Vec<_> = pieces.split('|').collect();
    (0..random.random_range(0..=most))
        .map(|_| pieces.choose(random).unwrap().replace('#', &random.random_range(0..90).to_string()))
        .collect()
}

const WORDS: &str = "red|Shoes|shoe|running|runs|waterproof|café|東京|京都|w#|w#|w-#|red-shoes|東、京|tv";

fn random_row(random: &mut SmallRng) -> v1::Row {
    let price = random.random_bool(0.8).then(|| f64::from(random.random_range(-4..20)) / 2.0);
    let sold = [None, Some(true), Some(false)][random.random_range(0..3)];
    let value = json!({ "title": some(random, WORDS, 5).join(" "), "tags": some(random, WORDS, 3), "price": price, "sold": sold });
    row(&format!("{}/{}", random.random_range(0..3), random.random_range(0..60)), &value)
}

fn random_request(random: &mut SmallRng) -> v1::SearchRequest {
    let tests = "price < 3.25|price>-1|sold|NOT sold|tags = 'red'|tags NOT IN ('shoe', 'w#')|price IS NULL|(price BETWEEN 1 AND 4 OR sold IS FALSE)";
    v1::SearchRequest {
        match_any: random.random(),
        as_you_type: random.random(),
        filter: some(random, tests, 2).join(if random.random() { " AND " } else { " OR " }),
        sort: some(random, "price|price:desc|tags:desc", 1).concat(),
        facets: vec!["tags".to_owned(), "price:0,2.5".to_owned()],
        ..request(&some(random, "w-# |television |red |shoes |runnimg |watrprof |CAFE |東京都 |\"|\"|-|OR |title:|tags:|x:|w* |run|*| |(|\0|\u{301}", 5).concat())
    }
}

#[test]
fn words_lose_case_and_accents_in_every_normal_form() {
    let all = |text: &str| {
        let mut all = Vec::new();
        Revision::First.words(text, |word| all.push(word.text.to_owned()));
        all.join(" ")
    };
    assert_eq!(
        all("Crème BRU\u{302}LÉE, Straße Łódź İstanbul ΟΔΌΣ οδός"),
        "creme brulee strasse lodz istanbul οδοσ οδοσ"
    );
    assert_eq!(
        all("e-mail foo_bar 3.14 ＡＢＣ１ ﬁn soft\u{ad}ware"),
        "e mail foo bar 3 14 abc1 fin software"
    );
    assert_eq!(
        all("iPhone手机 ｶﾞス \u{1112}\u{1161}\u{11ab}국 мой ёж हिन्दी"),
        "iphone 手 机 ガ ス 한 국 мой еж हिन्दी"
    );
}

#[test]
fn queries_mean_what_the_manual_says() {
    let titles = [
        "Waterproof trail shoes",
        "trail running shoe for kids",
        "shoes on the trail",
        "train 12345",
        "東京都の天気",
        "京の都",
    ];
    let rows: Vec<_> = titles
        .iter()
        .enumerate()
        .map(|(key, title)| row(&key.to_string(), &json!({ "title": title, "tags": ["big", "red"] })))
        .collect();
    let dir = tempfile::tempdir().unwrap();
    let mut files = [open(dir.path(), None)];
    write(&mut files[0], &rows);
    let cases = [
        ("\"trail shoes", "0"),
        ("“trail shoes”", "0"),
        ("shoes -kids", "02"),
        ("kids OR watrproof", "10"),
        ("trail", "0213"),
        ("trial", "021"),
        ("runni*", "1"),
        ("\"trail run\"*", "1"),
        ("12346", ""),
        ("tags:trail", ""),
        ("the:trail", "2"),
        ("\"big red\"", ""),
        ("京都", "4"),
        ("-trail", "345"),
        ("", "012345"),
    ];
    for (query, keys) in cases {
        let (found, _) = search(&files, &Request::new(request(query), model()).unwrap(), None, 9);
        assert_eq!(
            found.hits.iter().map(|hit| char::from(hit.place.key[0])).collect::<String>(),
            keys,
            "{query}"
        );
    }
    let (request, model) = (Request::new(request("\"trail shoes\" watrproof"), model()).unwrap(), model());
    let (plan, row) =
        (search(&files, &request, None, 1).1, row("k", &json!({ "title": "🥾 Wáterproof trail shoes" })));
    let spans = Matcher::new(&request, &plan).highlight(&model.read(&row), 0).spans;
    assert_eq!(spans.iter().map(|span| span.start..span.end).collect::<Vec<_>>(), [2..12, 13..24]);
}

/// The places of the titles that a query finds, from the best.
fn ranking(titles: &[&str], wire: v1::SearchRequest) -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    let mut files = [open(dir.path(), None)];
    let rows: Vec<_> = titles
        .iter()
        .enumerate()
        .map(|(key, title)| row(&key.to_string(), &json!({ "title": title })))
        .collect();
    write(&mut files[0], &rows);
    let (found, _) = search(&files, &Request::new(wire, model()).unwrap(), None, 9);
    found.hits.iter().map(|hit| hit.place.key[0] - b'0').collect()
}

#[test]
fn the_exact_text_comes_first_however_long_its_row_is() {
    for (other, exact) in [
        ("block block", "black"),
        ("C# developer", "C++ developer"),
        ("net", ".NET"),
        ("KX-10-25", "KX-25-10"),
        ("3-14", "3.14"),
        ("lee.kim@example.com", "kim.lee@example.com"),
        ("chocolate milk", "milk chocolate"),
        ("television", "tv"),
        ("wifi", "wi-fi"),
    ] {
        let long = format!("{}{exact}", "word ".repeat(200));
        assert_eq!(ranking(&[other, &long], request(exact)), [1, 0], "{exact}");
    }
    assert_eq!(
        ranking(
            &["block block block", "a long and black row"],
            v1::SearchRequest { match_any: true, ..request("black") }
        ),
        [1, 0]
    );
}

#[test]
fn spellings_and_synonyms_find_each_other() {
    let finds = |query: &str, title: &str| {
        ranking(&[title], v1::SearchRequest { typos_off: true, ..request(query) }) == [0]
    };
    for (one, other) in [
        ("Xi’an", "xian"),
        ("Oʻahu", "oahu"),
        ("Wi-Fi router", "wifi router"),
        ("QZ-4410", "qz4410"),
        ("555-0100", "5550100"),
        ("1½", "1 1/2"),
        ("👍🏽", "👍"),
        ("\u{643}\u{64a}", "\u{6a9}\u{6cc}"),
        ("۳۰۵", "305"),
        ("ラーメン", "らーめん"),
        ("TV", "televisions"),
        ("NYC pizza", "pizza New York"),
        ("自動車", "車両"),
    ] {
        assert!(finds(one, other) && finds(other, one), "{one}");
    }
    assert!(
        finds("spiderman", "spider-man-themed")
            && finds("sofa", "couch")
            && finds("\"山东，京剧\"", "在山东，京剧好")
            && finds(&"ร้าน".repeat(99), "ร้านร้าน")
    );
    for (query, title) in [
        ("couch", "sofa"),
        ("\"tv\"", "television"),
        ("york", "nyc"),
        ("12", "½ 1-2"),
        ("东京", "山东，京剧"),
    ] {
        assert!(!finds(query, title), "{query}");
    }
}

/// One index has old versions and several segments. The other has only the last rows, in a part for each prefix.
#[test]
fn answers_depend_only_on_the_searched_rows() {
    let (random, dir, mut rows) =
        (&mut SmallRng::seed_from_u64(1), tempfile::tempdir().unwrap(), BTreeMap::new());
    let [whole, parts @ ..] = &mut ["whole", "0", "1", "2"].map(|name| open(&dir.path().join(name), None));
    for count in [200, 30, 10] {
        let some: Vec<_> = (0..count).map(|_| random_row(random)).collect();
        write(whole, &some);
        rows.extend(some.into_iter().map(|row| (row.key.to_vec(), row)));
    }
    parts
        .iter_mut()
        .zip(b'0'..)
        .for_each(|(part, first)| write(part, rows.values().filter(|row| row.key[0] == first)));
    let (whole, model) = (std::slice::from_ref(whole), model());
    for _ in 0..150 {
        let (wire, checked) =
            (random_request(random), |wire| Request::new(wire, Arc::clone(&model)).unwrap());
        let request = checked(wire.clone());
        let (found, plan) = search(whole, &request, None, 999);
        assert_eq!(found, search(parts, &request, None, 999).0, "{wire:?}");
        let narrow = checked(v1::SearchRequest { prefix: "1/".into(), ..wire.clone() });
        assert_eq!(search(whole, &narrow, None, 9).0, search(&parts[1..2], &request, None, 9).0, "{wire:?}");

        let (mut matcher, mut keys) =
            (Matcher::new(&request, &plan), found.hits.iter().map(|hit| &hit.place.key).collect::<Vec<_>>());
        keys.sort();
        assert!(
            rows.iter().filter(|(_, row)| matcher.matches(&model.read(row))).map(|(key, _)| key).eq(keys),
            "{wire:?}"
        );
        if let [last, rest @ ..] = &found.hits[random.random_range(0..=found.hits.len())..] {
            assert_eq!(
                search(whole, &request, Some(last.place.clone()), 3).0.hits,
                rest[..rest.len().min(3)],
                "{wire:?}"
            );
        }
    }
}

#[test]
fn no_filter_panics_and_no_query_is_refused() {
    let (random, model) = (&mut SmallRng::seed_from_u64(2), model());
    let pieces = "price|tags|sold| |(|)|'|\"|,|=|<|-|*|:|1e99|0.#|NULL| IN | NOT | IS | OR | ANY| BETWEEN | AND |é|\u{301}|ﷺ|½|🍕|ʻ|。|+|tv|ﾞ|東|\u{640}";
    for _ in 0..5_000 {
        let text = some(random, pieces, 8).concat();
        Request::new(v1::SearchRequest { as_you_type: true, ..request(&text) }, Arc::clone(&model)).unwrap();
        let others = [
            v1::SearchRequest { facets: vec![text.clone()], ..request("") },
            v1::SearchRequest { filter: text, ..request("") },
        ];
        for error in others.into_iter().filter_map(|wire| Request::new(wire, Arc::clone(&model)).err()) {
            assert_eq!(error.reason(), ebla_client::Reason::BadRequest);
        }
    }
}

#[test]
fn an_index_continues_at_its_commit_unless_a_file_is_damaged() {
    let rows: Vec<_> = (0..3_000)
        .map(|key| {
            row(
                &format!("marker{key}"),
                &json!({ "title": format!("a b w{key} ").repeat(3), "tags": ["marker"] }),
            )
        })
        .collect();
    for (key, damaged) in [(None, "idx"), (None, "json"), (Key::random().ok(), "pos")] {
        let dir = tempfile::tempdir().unwrap();
        write(&mut open(dir.path(), key.as_ref()), &rows);
        let files = [open(dir.path(), key.as_ref())];
        assert_eq!(
            (
                files[0].opened_at.checkpoint,
                search(&files, &Request::new(request("\"b w2999\""), model()).unwrap(), None, 1).0.total
            ),
            (Hlc(7), 1)
        );
        drop(files);
        let mut is_readable = false;
        for path in std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()) {
            let mut bytes = std::fs::read(&path).unwrap();
            is_readable |= bytes.windows(6).any(|some| some == b"marker" || some == b"stems0");
            if path.extension().is_some_and(|kind| kind == damaged) {
                bytes[0] ^= 1;
                std::fs::write(path, bytes).unwrap();
            }
        }
        assert_eq!(
            (is_readable, open(dir.path(), key.as_ref()).opened_at.checkpoint),
            (key.is_none(), Hlc::MIN)
        );
    }
}
