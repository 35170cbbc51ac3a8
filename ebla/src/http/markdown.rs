//! Markdown as a tree of elements in JSON. The console's policy lets no text become markup, so it cannot take HTML.
//!
//! A node is a text, or `[TAG, ATTRIBUTES, CHILD...]`.

use pulldown_cmark::{Event, Options, Parser, Tag};
use serde_json::{Value, json};

/// The tree of a page, whose root is an `article`.
pub fn tree(markdown: &str) -> Value {
    let mut events = Parser::new_ext(markdown, Options::ENABLE_TABLES);
    element(("article", json!({})), &mut events)
}

/// An element with the children up to its end.
fn element((name, attributes): (&str, Value), events: &mut Parser<'_>) -> Value {
    let mut node = vec![name.into(), attributes];
    while let Some(event) = events.next() {
        node.push(match event {
            Event::End(_) => break,
            Event::Start(Tag::TableCell) if name == "thead" => {
                element(("th", json!({ "scope": "col" })), events)
            }
            Event::Start(Tag::Heading { level, .. }) => element((&level.to_string(), json!({})), events),
            Event::Start(tag) => element(opening(&tag), events),
            Event::Text(text) | Event::InlineHtml(text) => Value::from(&*text),
            Event::Code(text) => json!(["code", {}, &*text]),
            Event::SoftBreak => " ".into(),
            Event::HardBreak => json!(["br", {}]),
            _ => continue,
        });
    }
    node.into()
}

fn opening(tag: &Tag<'_>) -> (&'static str, Value) {
    let name = match tag {
        Tag::Link { dest_url, .. } => return ("a", json!({ "href": &**dest_url })),
        Tag::List(Some(start)) => return ("ol", json!({ "start": start })),
        Tag::List(None) => "ul",
        Tag::Item => "li",
        Tag::Paragraph => "p",
        Tag::BlockQuote(_) => "blockquote",
        Tag::CodeBlock(_) => "pre",
        Tag::Table(_) => "table",
        Tag::TableHead => "thead",
        Tag::TableRow => "tr",
        Tag::TableCell => "td",
        Tag::Emphasis => "i",
        Tag::Strong => "b",
        _ => "span",
    };
    (name, json!({}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_in_a_list_keep_their_lines() {
        let item = json!(["li", {}, "Run ", ["code", {}, "a"], ["pre", {}, "b\n", "c\n"]]);
        assert_eq!(
            tree("3. Run `a`\n   ```\n   b\n   c\n   ```\n"),
            json!(["article", {}, ["ol", { "start": 3 }, item]])
        );
    }
}
