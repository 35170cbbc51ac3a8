//! Every link of the manual leads somewhere, and its indexes are complete.

use ebla_tidy::{check, files, read, root};
use std::collections::BTreeSet;
use std::path::Path;

/// The lines of a page outside of its code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    page.lines().filter(move |line| {
        in_code ^= line.trim_start().starts_with("```");
        !in_code
    })
}

/// The anchors of a page: those of its headings, as GitHub makes them, and each `<a id="...">`.
fn anchors(page: &str) -> BTreeSet<String> {
    let anchor = |heading: &str| {
        let kept =
            heading.trim().chars().filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    let headings = prose(page).filter(|line| line.starts_with('#'));
    let named = page.split("<a id=\"").skip(1).filter_map(|rest| rest.split('"').next());
    headings.map(|line| anchor(line.trim_start_matches('#'))).chain(named.map(str::to_owned)).collect()
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut complaints = Vec::new();
    for name in files(".md") {
        let page = read(&name);
        let links =
            prose(&page).flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let path =
                if file.is_empty() { name.clone().into() } else { Path::new(&name).with_file_name(file) };
            let has_anchor = || anchor.is_empty() || anchors(&read(&path.to_string_lossy())).contains(anchor);
            if !root().join(&path).exists() || !has_anchor() {
                complaints.push(format!("{name}: {link} leads nowhere"));
            }
        }
    }
    check(complaints);
}

#[test]
fn the_indexes_list_every_page_and_decision() {
    let mut complaints = Vec::new();
    for page in files(".md").iter().filter(|page| !page.ends_with("/README.md")) {
        let folders = ["docs/internals/decisions/", "docs/"];
        let listed = folders.iter().find_map(|folder| Some((folder, page.strip_prefix(folder)?)));
        if let Some((folder, name)) = listed
            && !read(&format!("{folder}README.md")).contains(&format!("]({name})"))
        {
            complaints.push(format!("{folder}README.md: lacks a link to {name}"));
        }
    }
    check(complaints);
}
