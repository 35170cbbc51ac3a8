//! A request that is checked against the fields of an index.

use super::filter::{Filter, equal};
use super::syntax::{self, Atom, Clause};
use crate::limits::{FACET_VALUES, LIST_MAX, PAGE_HITS_MAX, QUERY_BYTES_MAX, UNSPACED_PER_WORD, WORDS_MAX};
use crate::model::Model;
use crate::words::is_unspaced;
use crate::{Result, bad_request};
use ebla_client::v1;
use ebla_kernel::range::KeyRange;
use ebla_schema::Datum;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct Request {
    pub wire: v1::SearchRequest,
    pub model: Arc<Model>,
    pub keys: KeyRange,
    pub clauses: Vec<Clause>,
    pub filter: Filter,
    pub facets: Vec<Facet>,
    /// A filter, and whether the order is descending.
    pub sort: Option<(usize, bool)>,
    pub highlights: Vec<usize>,
}

pub(crate) struct Facet {
    pub filter: usize,
    /// As they were given, and encoded. With bounds, a count goes by the number of its range instead of a value.
    pub bounds: Vec<(String, Vec<u8>)>,
}

impl Request {
    pub(crate) fn new(wire: v1::SearchRequest, model: Arc<Model>) -> Result<Self> {
        at_most(wire.query.len().max(wire.filter.len()), QUERY_BYTES_MAX, "bytes of query or filter")?;
        at_most(wire.facets.len().max(wire.highlights.len()), LIST_MAX, "facets or highlights")?;
        at_most(wire.page_size as usize, PAGE_HITS_MAX, "hits in a page")?;
        let mut clauses = syntax::parse(&wire, &model);
        let shares = |atom: &Atom| {
            atom.words.len().saturating_sub(1).max(1)
                * if atom.last().starts_with(is_unspaced) { 1 } else { UNSPACED_PER_WORD }
        };
        let typed = clauses.iter().flat_map(|clause| &clause.atoms).filter(|atom| atom.replaces == 0);
        at_most(typed.map(shares).sum::<usize>().div_ceil(UNSPACED_PER_WORD), WORDS_MAX, "words")?;
        syntax::add_synonyms(&mut clauses, &model);
        let mut counted = std::collections::HashSet::new();
        if let Some(twice) =
            wire.facets.iter().filter_map(|facet| facet.split(':').next()).find(|name| !counted.insert(*name))
        {
            return Err(bad_request(format!("the facet {twice:?} is named twice: give it once")));
        }
        let sort = match wire.sort.rsplit_once(':') {
            _ if wire.sort.is_empty() => None,
            Some((name, way @ ("asc" | "desc" | "ASC" | "DESC"))) => {
                Some((model.filter_named(name)?, way.eq_ignore_ascii_case("desc")))
            }
            Some(_) => {
                return Err(bad_request(format!(
                    "cannot sort by {:?}: give FIELD, FIELD:asc or FIELD:desc",
                    wire.sort
                )));
            }
            None => Some((model.filter_named(&wire.sort)?, false)),
        };
        Ok(Self {
            keys: KeyRange::prefix(wire.prefix.clone()),
            filter: Filter::parse(&wire.filter, &model)?,
            facets: wire.facets.iter().map(|facet| Facet::parse(facet, &model)).collect::<Result<_>>()?,
            highlights: wire.highlights.iter().map(|name| model.text_named(name)).collect::<Result<_>>()?,
            clauses,
            sort,
            wire,
            model,
        })
    }

    pub(crate) fn atoms(&self) -> impl Iterator<Item = &Atom> {
        self.clauses.iter().flat_map(|clause| &clause.atoms)
    }
}

fn at_most(count: usize, most: usize, what: &str) -> Result<()> {
    if count <= most {
        Ok(())
    } else {
        Err(bad_request(format!("a search has at most {most} {what}: use fewer")))
    }
}

impl Facet {
    fn parse(given: &str, model: &Model) -> Result<Self> {
        let Some((name, bounds)) = given.split_once(':').filter(|_| model.filter_named(given).is_err())
        else {
            return Ok(Self { filter: model.filter_named(given)?, bounds: Vec::new() });
        };
        at_most(bounds.split(',').count(), LIST_MAX, "bounds of a facet")?;
        let filter = model.filter_named(name)?;
        let bounds = bounds
            .split(',')
            .map(str::trim)
            .map(|bound| Ok((bound.to_owned(), equal(bound, &model.filters[filter])?.start)));
        let bounds: Vec<_> = bounds.collect::<Result<_>>()?;
        if !bounds.is_sorted_by(|a, b| a.1 < b.1) {
            return Err(bad_request(format!("the bounds in {given:?} do not rise: sort them")));
        }
        Ok(Self { filter, bounds })
    }

    /// The values that an answer shows.
    pub(crate) fn values(
        &self,
        request: &Request,
        counts: &BTreeMap<Vec<u8>, u64>,
    ) -> Vec<v1::SearchFacetValue> {
        let kind = &request.model.filters[self.filter].kind;
        if self.bounds.is_empty() {
            let mut counts: Vec<_> = counts.iter().collect();
            counts.sort_by_key(|(_, count)| Reverse(**count));
            counts.truncate(
                Some(request.wire.facet_limit as usize).filter(|limit| *limit > 0).unwrap_or(FACET_VALUES),
            );
            let value = |(value, count): (&Vec<u8>, &u64)| v1::SearchFacetValue {
                value: Datum::from_ordered(value, kind).json(kind),
                count: *count,
                ..Default::default()
            };
            return counts.into_iter().map(value).collect();
        }
        let string = |text: &str| serde_json::json!(text).to_string();
        let json = |bound: &str| {
            let is_bare = bound.is_empty() || kind.is_number() && bound.parse::<serde_json::Number>().is_ok();
            if is_bare { bound.to_owned() } else { string(bound) }
        };
        let range = |place: usize| {
            let [from, to] = [place.wrapping_sub(1), place]
                .map(|place| self.bounds.get(place).map_or("", |(given, _)| given));
            let count = counts.get(&vec![place as u8]).copied().unwrap_or(0);
            v1::SearchFacetValue {
                value: string(&format!("{from}..{to}")),
                count,
                from: json(from),
                to: json(to),
            }
        };
        (0..=self.bounds.len()).map(range).collect()
    }
}
