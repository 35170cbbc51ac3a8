//! Whether the right rows come first. These figures do not depend on the machine.

use super::cluster::{Cluster, request};
use super::fts5::Fts5;
use super::texts::{self, Question, TYPO_LETTERS, Text};
use super::{Args, HITS};
use anyhow::Result;
use ebla_client::v1;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

/// Titles that get a typo.
const TITLES: usize = 500;

pub async fn typos(ebla: &Cluster, texts: &[Text]) -> Result<()> {
    let mut rng = SmallRng::seed_from_u64(3);
    let cases = texts.iter().filter_map(|text| Some((text, texts::mistype(&text.title, &mut rng)?)));
    let (mut all, mut counts) = (0, [0_u32; 3]);
    for (text, mistyped) in cases.take(TITLES) {
        let (wrong, right) =
            (ebla.search(request(&mistyped)).await?, ebla.search(request(&text.title)).await?);
        counts[0] += u32::from(wrong.contains(&text.id));
        counts[1] += u32::from(right.contains(&text.id));
        counts[2] += u32::from(wrong.is_empty());
        all += 1;
    }
    let [found, control, empty] = counts.map(|count| 100.0 * f64::from(count) / f64::from(all));
    println!(
        "{all} titles with one typo in a word of {TYPO_LETTERS} letters or more: the row is among the first {HITS} \
         for {found:.1} % ({control:.1} % without the typo); {empty:.1} % have no hit\n"
    );
    Ok(())
}

pub async fn cranfield(args: &Args) -> Result<()> {
    let Some(dir) = args.cranfield.as_ref().filter(|dir| dir.join("cran.all.1400").exists()) else {
        println!(
            "Skipped Cranfield: give --cranfield a directory with cran.all.1400, cran.qry and cranqrel.\n"
        );
        return Ok(());
    };
    let (texts, questions) = texts::cranfield(dir)?;
    let queries: Vec<_> = questions.iter().map(|question| &*question.words).collect();
    let (ebla, fts5, mut ours) = (Cluster::start(args).await?, Fts5::start(&args.dir)?, Vec::new());
    ebla.build(&texts).await?;
    for query in &queries {
        ours.push(
            ebla.search(v1::SearchRequest { match_any: true, typos_off: true, ..request(query) }).await?,
        );
    }
    let print = |name: &str, answers: &[Vec<usize>]| {
        let mean = |gain| {
            let scores = questions.iter().zip(answers).map(|(question, ids)| ndcg(question, ids, gain));
            scores.sum::<f64>() / questions.len() as f64
        };
        println!("| {name} | {:.4} | {:.4} |", mean(|_| 1.0), mean(|grade| grade));
    };
    println!("| Cranfield, {} queries | nDCG@{HITS}, relevant or not | With grades |", queries.len());
    println!("|---|---:|---:|");
    print("Ebla", &ours);
    if let Some(peer) = fts5 {
        peer.build(&texts)?;
        print(&peer.name, &peer.rank(&queries)?);
    }
    println!();
    Ok(())
}

/// The discounted gain of some hits, as a share of the best that is possible.
fn ndcg(question: &Question, ids: &[usize], gain: fn(f64) -> f64) -> f64 {
    let discounted = |gains: Vec<f64>| -> f64 {
        gains.iter().zip(1..=HITS).map(|(gain, rank)| gain / f64::from(rank + 1).log2()).sum()
    };
    let mut best: Vec<_> = question.grades.values().copied().map(gain).collect();
    best.sort_by(|a, b| b.total_cmp(a));
    let found = ids.iter().map(|id| question.grades.get(id).copied().map_or(0.0, gain));
    discounted(found.collect()) / discounted(best)
}
