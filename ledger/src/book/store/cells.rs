//! A copy-on-write array of cells, by row index. A snapshot takes all values, and leaves a new, empty *layer* above
//! them. A write first copies one *leaf* (a few adjacent cells) into that layer. So neither a snapshot nor a write
//! after it takes longer if there are more values. After the snapshot is dropped, the layers are merged in small steps.

use std::sync::Arc;

use crate::book::store::free_indexes::FreeIndexes;
use crate::book::store::sparse::SparseList;
use crate::cache::prefetch;
use crate::exact::Exact;

/// [`Cells::index_end`] is a multiple of this, so that it rarely changes while somebody reads the cells in parts.
const INDEX_END_STEP: usize = 128;

/// The work that one entry may do to merge back values that a snapshot shared. Moving one leaf costs 1.
const REJOIN_MAX: usize = 4_096;

/// The work for a leaf whose values or memory are dropped.
const REJOIN_DROP: usize = 8;

/// With this many layers, a new snapshot first merges the layers that no snapshot uses any more.
const LAYERS_MAX: usize = 8;

/// `N` adjacent cells. A write copies the whole leaf if a snapshot shares it.
type Leaf<T, const N: usize> = Box<[Option<T>; N]>;

/// Some or all values.
#[derive(Debug)]
struct Layer<T, const N: usize> {
    /// Where this list has a gap, the leaf is in a layer below or does not exist.
    leaves: SparseList<Leaf<T, N>>,
    /// Values that a snapshot has or had.
    below: Option<Arc<Layer<T, N>>>,
}

impl<T, const N: usize> Default for Layer<T, N> {
    fn default() -> Self {
        Layer { leaves: SparseList::default(), below: None }
    }
}

impl<T: Clone, const N: usize> Layer<T, N> {
    #[inline]
    fn find(&self, row_index: u32) -> Option<&T> {
        let (at, offset) = split::<N>(row_index);
        self.leaf(at)?[offset].as_ref()
    }

    #[inline]
    fn leaf(&self, at: usize) -> Option<&[Option<T>; N]> {
        match self.leaves.get(at) {
            Some(leaf) => Some(leaf),
            None => self.leaf_below(at),
        }
    }

    fn leaf_below(&self, at: usize) -> Option<&[Option<T>; N]> {
        let mut layer = self;
        while let Some(below) = &layer.below {
            layer = below;
            if let Some(leaf) = layer.leaves.get(at) {
                return Some(leaf);
            }
        }
        None
    }

    /// The values of a leaf for writing.
    #[inline]
    fn leaf_mut(&mut self, at: usize) -> &mut [Option<T>; N] {
        if self.leaves.get(at).is_none() {
            let leaf = self.take_or_copy_leaf(at);
            self.leaves.put(at, leaf);
        }
        match self.leaves.get_mut(at) {
            Some(leaf) => leaf,
            None => unreachable!("it was brought up"),
        }
    }

    /// Takes a leaf out of the layers below, or copies it if a snapshot still has it. A new leaf is vacant.
    #[cold]
    fn take_or_copy_leaf(&mut self, at: usize) -> Leaf<T, N> {
        let mut layer = self;
        while let Some(below) = &mut layer.below {
            if Arc::get_mut(below).is_none() {
                let found = below.leaf(at);
                return Box::new(found.cloned().unwrap_or_else(empty_leaf));
            }
            let Some(unshared) = Arc::get_mut(below) else { break };
            if let Some(leaf) = unshared.leaves.take(at) {
                return leaf;
            }
            layer = unshared;
        }
        Box::new(empty_leaf())
    }

    /// The position after the last leaf of this layer and of those below.
    fn end(&self) -> usize {
        self.leaves.end().max(self.below.as_ref().map_or(0, |below| below.end()))
    }

    fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        (0..self.end()).filter_map(|at| Some((at, self.leaf(at)?))).flat_map(|(at, leaf)| {
            let values = leaf.iter().enumerate();
            values.filter_map(move |(offset, value)| Some((at.times(N).plus(offset) as u32, value.as_ref()?)))
        })
    }
}

fn empty_leaf<T, const N: usize>() -> [Option<T>; N] {
    std::array::from_fn(|_| None)
}

/// The index of a cell's leaf, and the cell's offset in that leaf.
fn split<const N: usize>(row_index: u32) -> (usize, usize) {
    ((row_index as usize).divided_by(N), (row_index as usize).modulo(N))
}

/// Values by row index, in leaves of `N`.
#[derive(Debug)]
pub(crate) struct Cells<T, const N: usize> {
    top: Layer<T, N>,
    /// Leaves without values that hide a leaf below. They are freed when there is nothing below any more.
    hiding: Vec<u32>,
    free: FreeIndexes,
    len: usize,
}

impl<T, const N: usize> Default for Cells<T, N> {
    fn default() -> Self {
        Cells { top: Layer::default(), hiding: Vec::new(), free: FreeIndexes::default(), len: 0 }
    }
}

impl<T: Clone, const N: usize> Cells<T, N> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// All taken row indexes are below this one.
    pub(crate) fn index_end(&self) -> u32 {
        self.top.end().times(N).next_multiple_of(INDEX_END_STEP) as u32
    }

    #[inline]
    pub(crate) fn find(&self, row_index: u32) -> Option<&T> {
        self.top.find(row_index)
    }

    /// Begins to load a cell into the processor's cache.
    #[inline]
    pub(crate) fn prefetch(&self, row_index: u32) {
        let (at, offset) = split::<N>(row_index);
        if let Some(leaf) = self.top.leaf(at) {
            prefetch(&leaf[offset]);
        }
    }

    /// The value for writing. Panics if the cell is free.
    #[inline]
    pub(crate) fn get_mut(&mut self, row_index: u32) -> &mut T {
        let (at, offset) = split::<N>(row_index);
        match &mut self.top.leaf_mut(at)[offset] {
            Some(value) => value,
            None => panic!("no row has the index {row_index}"),
        }
    }

    /// A value that was written since the last snapshot.
    pub(crate) fn find_written(&mut self, row_index: u32) -> Option<&mut T> {
        let (at, offset) = split::<N>(row_index);
        self.top.leaves.get_mut(at)?[offset].as_mut()
    }

    /// Puts a value at the smallest free row index.
    pub(crate) fn insert(&mut self, value: T) -> u32 {
        self.insert_with(|_| value)
    }

    /// Like `insert`, for a value that depends on its row index.
    pub(crate) fn insert_with(&mut self, make: impl FnOnce(u32) -> T) -> u32 {
        let row_index = self.free.take() as u32;
        self.put(row_index, make(row_index));
        row_index
    }

    /// Puts a value at a given row index, when a book is restored. False: the index is taken.
    pub(crate) fn insert_at(&mut self, row_index: u32, value: T) -> bool {
        if self.find(row_index).is_some() {
            return false;
        }
        self.free.take_at(row_index as usize);
        self.put(row_index, value);
        true
    }

    fn put(&mut self, row_index: u32, value: T) {
        let (at, offset) = split::<N>(row_index);
        self.top.leaf_mut(at)[offset] = Some(value);
        self.len.increase(1);
    }

    /// Takes a value out. Panics if the cell is free.
    pub(crate) fn remove(&mut self, row_index: u32) -> T {
        let (at, offset) = split::<N>(row_index);
        let leaf = self.top.leaf_mut(at);
        let Some(value) = leaf[offset].take() else { panic!("no row has the index {row_index}") };
        if leaf.iter().all(Option::is_none) {
            // An empty leaf must stay while there are layers below. Otherwise their old values would appear again.
            match self.top.below {
                None => drop(self.top.leaves.take(at)),
                Some(_) => self.hiding.push(at as u32),
            }
        }
        self.len.decrease(1);
        self.free.give_back(row_index as usize);
        value
    }

    /// Does one log entry's share of the clean-up after a snapshot.
    pub(crate) fn merge_layers(&mut self) {
        if self.top.below.is_some() || !self.hiding.is_empty() {
            self.merge_some_leaves(REJOIN_MAX);
        }
    }

    /// Moves leaves from the layer below to the top, once no snapshot has that layer any more. Does a bounded amount of work.
    fn merge_some_leaves(&mut self, work_max: usize) {
        let mut work = 0;
        while let Some(below) = self.top.below.as_mut().and_then(Arc::get_mut) {
            while let Some((at, leaf)) = below.leaves.pop() {
                // If the top has a newer copy, the old leaf is dropped.
                match self.top.leaves.get(at) {
                    Some(_) => work.increase(REJOIN_DROP),
                    None => self.top.leaves.put(at, leaf),
                }
                work.increase(1);
                if work >= work_max {
                    return;
                }
            }
            let next = below.below.take();
            self.top.below = next;
        }
        while self.top.below.is_none()
            && work < work_max
            && let Some(at) = self.hiding.pop()
        {
            work.increase(REJOIN_DROP);
            let leaf = self.top.leaves.get(at as usize);
            if leaf.is_some_and(|leaf| leaf.iter().all(Option::is_none)) {
                self.top.leaves.take(at as usize);
            }
        }
    }

    /// All values as they are now. Call it between entries.
    pub(crate) fn snapshot(&mut self) -> FrozenCells<T, N> {
        let layers = std::iter::successors(self.top.below.as_ref(), |layer| layer.below.as_ref());
        if layers.count() >= LAYERS_MAX {
            self.merge_some_leaves(usize::MAX);
        }
        let frozen = Arc::new(std::mem::take(&mut self.top));
        self.top.below = Some(Arc::clone(&frozen));
        FrozenCells { layer: frozen, len: self.len }
    }

    pub(crate) fn all(&self) -> AllCells<'_, T, N> {
        AllCells { layer: &self.top, len: self.len }
    }

    /// Whether nothing is left of past snapshots and removed values.
    #[cfg(test)]
    pub(crate) fn is_tidy(&self) -> bool {
        self.top.below.is_none() && self.hiding.is_empty() && self.top.end() <= self.len
    }
}

/// The values at one moment.
#[derive(Clone, Debug)]
pub(crate) struct FrozenCells<T, const N: usize> {
    layer: Arc<Layer<T, N>>,
    len: usize,
}

impl<T, const N: usize> FrozenCells<T, N> {
    pub(crate) fn all(&self) -> AllCells<'_, T, N> {
        AllCells { layer: &self.layer, len: self.len }
    }
}

/// All values, of a book or of its snapshot, for reading.
#[derive(Debug)]
pub(crate) struct AllCells<'a, T, const N: usize> {
    layer: &'a Layer<T, N>,
    len: usize,
}

impl<T, const N: usize> Clone for AllCells<'_, T, N> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T, const N: usize> Copy for AllCells<'_, T, N> {}

impl<'a, T: Clone, const N: usize> AllCells<'a, T, N> {
    pub(crate) fn len(self) -> usize {
        self.len
    }

    pub(crate) fn find(self, row_index: u32) -> Option<&'a T> {
        self.layer.find(row_index)
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = (u32, &'a T)> {
        self.layer.iter()
    }
}
