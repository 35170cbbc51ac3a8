//! Seeded commands from the templates in `commands.txt`, with edge values and wrong types.

use crate::protocol::{Parser, packed};
use ebla_kernel::splitmix::SplitMix64;
use std::collections::HashMap;

pub type Words = Vec<Vec<u8>>;

const EDGES: [&str; 16] = [
    "K",
    "K",
    "K",
    "K",
    "N",
    "x",
    "",
    " 1",
    "+1",
    "01",
    "1.0",
    "nan",
    "1e400",
    "4294967296",
    "9223372036854775807",
    "9223372036854775808",
];

pub struct Generator {
    random: SplitMix64,
    kinds: HashMap<Vec<u8>, Words>,
    templates: Vec<Words>,
}

impl Generator {
    pub fn new(seed: u64) -> Self {
        let words = |line| Parser::default().next(&mut format!("{line}\n").as_bytes(), false).unwrap();
        let lines =
            include_str!("commands.txt").lines().filter(|line| !line.starts_with('#')).filter_map(words);
        let lines = lines.map(|words| packed::unpack(&words).map(<[u8]>::to_vec).collect::<Words>());
        let (kinds, templates): (Vec<_>, _) =
            lines.partition(|line| line.get(1).is_some_and(|word| word == b"="));
        Self {
            random: SplitMix64(seed),
            kinds: kinds.iter().map(|kind| (kind[0].clone(), kind[2..].to_vec())).collect(),
            templates,
        }
    }

    pub fn below(&mut self, end: usize) -> usize {
        self.random.draw() as usize % end
    }

    fn expand(&mut self, template: &[u8], out: &mut Words) {
        let parts = |separator: u8| template.split(|byte| *byte == separator).collect::<Vec<_>>();
        match template {
            _ if template.contains(&b' ') => out.push(template.to_vec()),
            [b'{', optional @ .., b'}'] => (0..self.below(5) / 3).for_each(|_| self.expand(optional, out)),
            [repeated @ .., b'.', b'.', b'.'] => (0..=self.below(8)).for_each(|_| self.expand(repeated, out)),
            _ if template.contains(&b',') => parts(b',').iter().for_each(|part| self.expand(part, out)),
            _ => {
                let choices = self
                    .kinds
                    .get(template)
                    .cloned()
                    .unwrap_or_else(|| parts(b'|').into_iter().map(<[u8]>::to_vec).collect());
                let choice = &choices[self.below(choices.len())];
                if choice == template { out.push(choice.clone()) } else { self.expand(choice, out) }
            }
        }
    }

    pub fn command(&mut self) -> Words {
        let (at, mut words) = (self.below(self.templates.len()), Words::new());
        self.templates[at].clone().iter().for_each(|template| self.expand(template, &mut words));
        if words[0] == b"!" {
            return words.split_off(1);
        }
        let (place, edge) = (1 + self.below(words.len()), EDGES[self.below(EDGES.len())]);
        let mut rest = words.split_off(place).into_iter();
        match self.below(16) {
            0 => drop(rest.next()),
            1 => self.expand(edge.as_bytes(), &mut words),
            2..5 => rest.next().into_iter().for_each(|_| self.expand(edge.as_bytes(), &mut words)),
            _ => {}
        }
        words.into_iter().chain(rest).collect()
    }
}
