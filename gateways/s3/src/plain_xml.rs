//! Rewrites the XML of a request as plain elements and text in UTF-8. `s3s` drops CDATA, knows neither prefixes nor
//! encodings, and refuses most references to characters above U+FFFF.

use quick_xml::Reader;
use quick_xml::escape::{escape, resolve_xml_entity};
use quick_xml::events::Event;
use s3s::StdError;
use std::borrow::Cow;

/// References to control characters are accepted, because lists write keys that way.
pub(crate) fn rewrite(bytes: &[u8]) -> Result<String, StdError> {
    // XML 1.0, 2.11: only a reference stands for a carriage return.
    let text = decode(bytes)?.replace("\r\n", "\n").replace('\r', "\n");
    let (mut reader, mut plain) = (Reader::from_str(&text), String::new());
    loop {
        match reader.read_event()? {
            Event::Start(tag) => plain.extend(["<", tag.local_name().as_ref(), ">"]),
            Event::End(tag) => plain.extend(["</", tag.local_name().as_ref(), ">"]),
            Event::Empty(tag) => plain.extend(["<", tag.local_name().as_ref(), "/>"]),
            Event::Text(text) => plain.push_str(&text),
            Event::CData(text) => plain.push_str(&escape(&*text)),
            Event::GeneralRef(name) => plain.push_str(&match name.resolve_char_ref()? {
                Some(letter) => escape(letter.to_string()),
                None => escape(resolve_xml_entity(&name).ok_or("an entity is unknown")?),
            }),
            Event::DocType(_) => return Err("a DOCTYPE is not allowed".into()),
            Event::Comment(_) | Event::Decl(_) | Event::PI(_) => {}
            Event::Eof => return Ok(plain),
        }
    }
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, StdError> {
    let unit = match bytes {
        [0xfe, 0xff, ..] | [0, b'<', ..] => u16::from_be_bytes,
        [0xff, 0xfe, ..] | [b'<', 0, ..] => u16::from_le_bytes,
        _ => return decode_declared(bytes),
    };
    let (pairs, []) = bytes.as_chunks() else { return Err("the UTF-16 is cut off".into()) };
    Ok(char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>()?.into())
}

fn decode_declared(bytes: &[u8]) -> Result<Cow<'_, str>, StdError> {
    let declared = match Reader::from_reader(bytes).read_event()? {
        Event::Decl(declaration) => declaration.encoding().transpose()?.map(|name| name.to_ascii_lowercase()),
        _ => None,
    };
    match declared.as_deref().filter(|_| !bytes.is_ascii()) {
        // .NET declares the encoding of its strings, and sends UTF-8.
        None | Some("utf-8" | "utf8" | "utf-16") => Ok(str::from_utf8(bytes)?.into()),
        Some("iso-8859-1") => Ok(bytes.iter().copied().map(char::from).collect()),
        Some(_) => Err("the encoding is not UTF-8, UTF-16 or ISO-8859-1".into()),
    }
}
