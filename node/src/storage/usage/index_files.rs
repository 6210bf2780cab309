//! The files of the usage index. Values are appended, and only their places stay in memory. Nothing is synced, since the index can
//! be built again. node/FORMATS.md describes the bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// A file has the values whose first rows are among this many. Removing some of its values copies the others.
const ROWS_PER_FILE: u64 = 1 << 18;

const HEAD_BYTES: usize = 29;

/// Keys sort by their kind, and then by their rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, bincode::Encode, bincode::Decode)]
pub(super) struct Key {
    pub(super) kind: u8,
    pub(super) start: u64,
    pub(super) end: u64,
}

impl Key {
    /// The number in the name of its file.
    fn file(&self) -> u64 {
        self.start - self.start % ROWS_PER_FILE
    }
}

/// Stands before each value, followed by a checksum of its own.
#[derive(bincode::Encode, bincode::Decode)]
struct Head {
    key: Key,
    length: u32,
    checksum: u32,
}

impl Head {
    fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = bincode::encode_to_vec(self, bincode::config::legacy()).map_err(io::Error::other)?;
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        Ok(bytes)
    }

    fn decode(bytes: &[u8; HEAD_BYTES]) -> Option<Head> {
        let (fields, checksum) = bytes.split_last_chunk()?;
        let (head, _) = bincode::decode_from_slice(fields, bincode::config::legacy()).ok()?;
        (crc32c::crc32c(fields) == u32::from_le_bytes(*checksum)).then_some(head)
    }

    fn place_at(&self, offset: u64) -> Place {
        Place { offset: offset + HEAD_BYTES as u64, length: self.length, checksum: self.checksum }
    }
}

/// Where a value is in its file.
struct Place {
    offset: u64,
    length: u32,
    checksum: u32,
}

/// After an error, it must not be used again.
pub(super) struct IndexFiles {
    dir: PathBuf,
    places: BTreeMap<Key, Place>,
}

impl IndexFiles {
    pub(super) fn open(dir: &Path) -> io::Result<IndexFiles> {
        std::fs::create_dir_all(dir)?;
        let mut files = IndexFiles { dir: dir.to_owned(), places: BTreeMap::new() };
        for entry in dir.read_dir()? {
            if let Some(number) = entry?.file_name().to_str().and_then(|name| name.parse().ok()) {
                files.read_heads(number)?;
            }
        }
        Ok(files)
    }

    fn path_of(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{number:020}"))
    }

    /// Also cuts off what follows the last whole value.
    fn read_heads(&mut self, number: u64) -> io::Result<()> {
        let file = File::options().read(true).write(true).open(self.path_of(number))?;
        let size = file.metadata()?.len();
        let mut offset = 0;
        let mut bytes = [0; HEAD_BYTES];
        while offset + HEAD_BYTES as u64 <= size {
            file.read_exact_at(&mut bytes, offset)?;
            let Some(head) = Head::decode(&bytes) else { break };
            let place = head.place_at(offset);
            let end = place.offset + u64::from(place.length);
            if end > size {
                break;
            }
            self.places.insert(head.key, place);
            offset = end;
        }
        if offset < size {
            file.set_len(offset)?;
        }
        Ok(())
    }

    pub(super) fn put(&mut self, key: Key, value: &[u8]) -> io::Result<()> {
        // After each start, the blocks of the last hour are indexed again.
        if self.get(key)?.is_some_and(|stored| stored == value) {
            return Ok(());
        }
        let length = u32::try_from(value.len()).map_err(io::Error::other)?;
        let head = Head { key, length, checksum: crc32c::crc32c(value) };
        let mut file = File::options().append(true).create(true).open(self.path_of(key.file()))?;
        let place = head.place_at(file.metadata()?.len());
        file.write_all(&head.encode()?)?;
        file.write_all(value)?;
        self.places.insert(key, place);
        Ok(())
    }

    pub(super) fn get(&self, key: Key) -> io::Result<Option<Vec<u8>>> {
        let Some(place) = self.places.get(&key) else { return Ok(None) };
        read_value(&File::open(self.path_of(key.file()))?, place).map(Some)
    }

    /// The last key of the same kind before this one, and the first from it on.
    pub(super) fn find_neighbours(&self, key: Key) -> [Option<Key>; 2] {
        [self.places.range(..key).next_back(), self.places.range(key..).next()]
            .map(|found| found.map(|(other, _)| *other).filter(|other| other.kind == key.kind))
    }

    /// Removes the values whose rows all lie before `row`. Their bytes go too, since sums have the names of users.
    pub(super) fn remove_before(&mut self, row: u64) -> io::Result<()> {
        let changed = BTreeSet::from_iter(self.places.keys().filter(|key| key.end <= row).map(Key::file));
        for number in changed {
            let old = File::open(self.path_of(number))?;
            std::fs::remove_file(self.path_of(number))?;
            let mut places = Vec::from_iter(self.places.extract_if(.., |key, _| key.file() == number));
            // The sums of an hour mark its rows as indexed, so they must stay behind the filters.
            places.sort_unstable_by_key(|(_, place)| place.offset);
            for (key, place) in places.into_iter().filter(|(key, _)| key.end > row) {
                self.put(key, &read_value(&old, &place)?)?;
            }
        }
        Ok(())
    }
}

fn read_value(file: &File, place: &Place) -> io::Result<Vec<u8>> {
    let mut value = vec![0; place.length as usize];
    file.read_exact_at(&mut value, place.offset)?;
    if crc32c::crc32c(&value) != place.checksum {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a value is damaged"));
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn fill(files: &mut IndexFiles, dice: &mut ChaCha8Rng) -> BTreeMap<Key, Vec<u8>> {
        let mut values = BTreeMap::new();
        for start in (0..3 * ROWS_PER_FILE).step_by(50_000) {
            let end = start + dice.random_range(1..ROWS_PER_FILE);
            let key = Key { kind: dice.random_range(1..5), start, end };
            let value = Vec::from_iter((0..dice.random_range(0..60)).map(|_| dice.random::<u8>()));
            files.put(key, &value).unwrap();
            values.insert(key, value);
        }
        values
    }

    fn read_all(files: &IndexFiles) -> BTreeMap<Key, Vec<u8>> {
        files.places.keys().filter_map(|key| Some((*key, files.get(*key).ok()??))).collect()
    }

    #[test]
    fn the_files_have_each_kept_value_once_and_nothing_else() {
        for seed in 0..50 {
            let dir = tempfile::tempdir().unwrap();
            let mut dice = ChaCha8Rng::seed_from_u64(seed);
            let mut files = IndexFiles::open(dir.path()).unwrap();
            fill(&mut files, &mut ChaCha8Rng::seed_from_u64(seed));
            let mut values = fill(&mut files, &mut dice);
            let row = dice.random_range(0..4 * ROWS_PER_FILE);
            files.remove_before(row).unwrap();
            values.retain(|key, _| key.end > row);

            assert_eq!(read_all(&files), values, "seed {seed}");
            assert_eq!(read_all(&IndexFiles::open(dir.path()).unwrap()), values, "seed {seed}");
            let sizes = dir.path().read_dir().unwrap().map(|file| file.unwrap().metadata().unwrap().len());
            let needed: usize = values.values().map(|value| HEAD_BYTES + value.len()).sum();
            assert_eq!(sizes.sum::<u64>(), needed as u64, "seed {seed}");
        }
    }

    #[test]
    fn a_damaged_file_gives_no_wrong_value_and_takes_new_ones() {
        for seed in 0..300 {
            let dir = tempfile::tempdir().unwrap();
            let mut dice = ChaCha8Rng::seed_from_u64(seed);
            let mut files = IndexFiles::open(dir.path()).unwrap();
            let values = fill(&mut files, &mut dice);
            let mut bytes = std::fs::read(files.path_of(0)).unwrap();
            let at = dice.random_range(0..bytes.len());
            match seed % 3 {
                0 => bytes.truncate(at),
                1 => bytes[at..].fill(0),
                _ => bytes[at] ^= dice.random_range(1..=u8::MAX),
            }
            std::fs::write(files.path_of(0), bytes).unwrap();

            let new = Key { kind: 9, start: 1, end: 2 };
            IndexFiles::open(dir.path()).unwrap().put(new, b"new").unwrap();
            let mut found = read_all(&IndexFiles::open(dir.path()).unwrap());
            assert_eq!(found.remove(&new).unwrap(), b"new", "seed {seed}");
            assert!(found.iter().all(|(key, value)| values[key] == *value), "seed {seed}");
            assert!(values.keys().all(|key| key.file() == 0 || found.contains_key(key)), "seed {seed}");
        }
    }
}
