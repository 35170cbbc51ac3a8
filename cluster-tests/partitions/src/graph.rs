//! A directed graph with labelled edges, and the search for a cycle in it.

/// Its nodes are numbered from 0.
pub struct Graph<L> {
    edges: Vec<Vec<(usize, L)>>,
}

#[derive(Clone, Copy)]
enum Visit {
    New,
    /// At this place of the current path.
    OnPath(usize),
    Done,
}

impl<L: Copy> Graph<L> {
    pub fn new(nodes: usize) -> Self {
        Self { edges: vec![Vec::new(); nodes] }
    }

    pub fn add(&mut self, from: usize, to: usize, label: L) {
        self.edges[from].push((to, label));
    }

    /// The nodes of some cycle, each with the label of its edge to the next one.
    pub fn cycle(&self) -> Option<Vec<(usize, L)>> {
        let mut visits = vec![Visit::New; self.edges.len()];
        (0..self.edges.len()).find_map(|root| self.search(root, &mut visits))
    }

    /// Depth first and without recursion, because a path can be as long as the history.
    fn search(&self, root: usize, visits: &mut [Visit]) -> Option<Vec<(usize, L)>> {
        // Nodes, and which of their edges the search follows.
        let mut path = vec![(root, 0)];
        while let Some(&(node, edge)) = path.last() {
            let last = path.len() - 1;
            visits[node] = Visit::OnPath(last);
            match self.edges[node].get(edge).map(|&(next, _)| (next, visits[next])) {
                Some((next, Visit::New)) => path.push((next, 0)),
                Some((_, Visit::Done)) => path[last].1 += 1,
                Some((_, Visit::OnPath(first))) => {
                    return Some(
                        path[first..].iter().map(|&(node, edge)| (node, self.edges[node][edge].1)).collect(),
                    );
                }
                None => {
                    visits[node] = Visit::Done;
                    path.pop();
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_comes_without_the_path_that_leads_to_it() {
        let mut graph = Graph::new(5);
        for (from, to, label) in [(0, 1, 'a'), (1, 4, 'b'), (1, 2, 'c'), (2, 4, 'd'), (2, 3, 'e')] {
            graph.add(from, to, label);
        }
        assert_eq!(graph.cycle(), None);
        graph.add(3, 1, 'f');
        assert_eq!(graph.cycle(), Some(vec![(1, 'c'), (2, 'e'), (3, 'f')]));
    }
}
