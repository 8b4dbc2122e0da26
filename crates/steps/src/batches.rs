//! Divides the nodes of a large cluster into batches that change together.
//!
//! One node goes first, so that a change that breaks a node breaks only that one. Then a tenth of
//! them change at a time, so the time stops growing with their number.

use std::iter;

use crate::Step;

/// Returns the first item alone, and the others in batches of a tenth of all, rounded down.
pub fn batches<T>(items: &[T]) -> impl Iterator<Item = &[T]> {
    batches_of(items, items.len() / 10)
}

/// As [`batches`], with a `size` of the caller's choice.
pub fn batches_of<T>(items: &[T], size: usize) -> impl Iterator<Item = &[T]> {
    let (first, rest) = items.split_at(items.len().min(1));
    let all = iter::once(first).chain(rest.chunks(size.max(1)));
    all.filter(|batch| !batch.is_empty())
}

/// Orders the steps of nodes in [`batches`]. Each item has the steps of one node.
pub fn in_batches(mut nodes: Vec<Vec<Step>>) -> Vec<Step> {
    nodes.retain(|steps| !steps.is_empty());
    let of_batch = |batch: &[Vec<Step>]| match batch {
        [alone] => alone.clone(),
        _ => together(batch.concat()),
    };
    batches(&nodes).flat_map(of_batch).collect()
}

/// Lets the hosts of these steps work at the same time, once all earlier steps are done.
pub fn together(steps: Vec<Step>) -> Vec<Step> {
    let mut steps = steps.into_iter();
    let first = steps.next().map(Step::beginning_group);
    first
        .into_iter()
        .chain(steps.map(Step::independent))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_node_goes_first_and_then_a_tenth_at_a_time() {
        let sizes = |count| Vec::from_iter(batches(&vec![(); count]).map(<[()]>::len));
        assert_eq!(sizes(0), [0; 0]);
        assert_eq!(sizes(19), [1; 19]);
        assert_eq!(sizes(100), [1, 10, 10, 10, 10, 10, 10, 10, 10, 10, 9]);
    }
}
