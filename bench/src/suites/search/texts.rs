//! Public collections, and what is asked of them. The same files give the same queries.

use crate::suites::sql::postgres::output;
use anyhow::{Context as _, Result, bail, ensure};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::process::Command;

/// The shortest word that gets a typo. Search promises nothing for shorter ones.
pub const TYPO_LETTERS: usize = 5;

#[derive(serde::Serialize)]
pub struct Text {
    pub id: usize,
    pub title: String,
    pub body: String,
}

/// A query of Cranfield.
pub struct Question {
    pub words: String,
    /// The relevant texts, from 1 for the least to 4.
    pub grades: HashMap<usize, f64>,
}

/// One description for each package, in random order. Empty if apt has not fetched them.
pub fn debian(lists: &Path, most: usize) -> Result<Vec<Text>> {
    let files = std::fs::read_dir(lists).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files: Vec<_> = files.filter(|file| file.to_string_lossy().contains("Translation-en")).collect();
    files.retain(|file| !file.to_string_lossy().ends_with("diff_Index"));
    if files.is_empty() {
        return Ok(Vec::new());
    }
    files.sort();
    let all = output(Command::new("/usr/lib/apt/apt-helper").arg("cat-file").args(files))?;
    let packages = all.split("\n\n").filter_map(|record| {
        let (head, text) = record.split_once("\nDescription-en: ")?;
        Some((head.lines().next()?, text.split_once('\n').unwrap_or((text, ""))))
    });
    let mut texts: Vec<_> = packages.collect::<BTreeMap<_, _>>().into_values().collect();
    texts.shuffle(&mut SmallRng::seed_from_u64(1));
    let texts = texts.into_iter().take(most).enumerate();
    Ok(texts.map(|(id, (title, body))| Text { id, title: title.into(), body: body.into() }).collect())
}

/// The abstracts and the queries. Judgments count both by their places, from 1.
pub fn cranfield(dir: &Path) -> Result<(Vec<Text>, Vec<Question>)> {
    let read = |name: &'static str| std::fs::read_to_string(dir.join(name)).context(name);
    let (texts, queries) = (read("cran.all.1400")?, read("cran.qry")?);
    let text = |(record, id)| Text { id, title: field(record, ".T"), body: field(record, ".W") };
    // Only the words, because `-dash` is meant as no exclusion.
    let question = |record| Question {
        words: words(&field(record, ".W")).collect::<Vec<_>>().join(" "),
        grades: HashMap::new(),
    };
    let mut questions: Vec<_> = queries.split("\n.I ").map(question).collect();
    for line in read("cranqrel")?.lines() {
        let [query, id, code] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            bail!("cranqrel has a line without three numbers: {line:?}");
        };
        let question = questions.get_mut(query.parse::<usize>()?.wrapping_sub(1));
        if let code @ 1..=4 = code.parse::<i8>()? {
            question
                .context("cranqrel names an unknown query")?
                .grades
                .insert(id.parse()?, (5 - code).into());
        }
    }
    Ok((texts.split("\n.I ").zip(1..).map(text).collect(), questions))
}

fn field(record: &str, mark: &str) -> String {
    let lines = record.lines().skip_while(|line| *line != mark).skip(1);
    lines.take_while(|line| *line != ".A").collect::<Vec<_>>().join("\n")
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty())
}

/// Whether every tokenizer takes it for one word, of at least so many letters.
fn is_plain(word: &str, letters: usize) -> bool {
    word.len() >= letters && word.bytes().all(|byte| byte.is_ascii_alphabetic())
}

/// Two different words of each title, so every query has a hit, and frequent words are asked for often.
pub fn word_pairs(texts: &[Text]) -> Result<Vec<String>> {
    let mut rng = SmallRng::seed_from_u64(2);
    let pair = |text: &Text| {
        let title = text.title.to_lowercase();
        let plain: Vec<_> = title.split(' ').filter(|word| is_plain(word, 3)).collect();
        let [first, second] = plain.sample_array(&mut rng)?;
        (first != second).then(|| format!("{first} {second}"))
    };
    let pairs: Vec<_> = texts.iter().filter_map(pair).collect();
    ensure!(!pairs.is_empty(), "no title has two words");
    Ok(pairs)
}

/// A title with one letter added, dropped, swapped or replaced. None if it has no word that is long enough.
pub fn mistype(title: &str, rng: &mut SmallRng) -> Option<String> {
    let mut words: Vec<_> = title.split(' ').map(str::to_owned).collect();
    let long: Vec<_> = (0..words.len()).filter(|at| is_plain(&words[*at], TYPO_LETTERS)).collect();
    let word = &mut words[*long.choose(rng)?];
    let right = word.clone();
    while word.eq_ignore_ascii_case(&right) {
        let mut letters: Vec<_> = right.chars().collect();
        let (at, letter) = (rng.random_range(0..letters.len()), rng.random_range('a'..='z'));
        match rng.random_range(0..4) {
            0 => letters.insert(at, letter),
            1 => _ = letters.remove(at),
            2 => letters.swap(at, at.saturating_sub(1)),
            _ => letters[at] = letter,
        }
        *word = letters.into_iter().collect();
    }
    Some(words.join(" "))
}
