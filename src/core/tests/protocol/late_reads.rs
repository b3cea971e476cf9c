//! What a shard keeps in memory of its disk is what the disk has, however reads and writes overlap.

use bytes::Bytes;
use proptest::prelude::*;
use rejoin_core::names::{BucketName, Key, Millis, RequestId};
use rejoin_core::replica::disk::waiter::{DiskWaiter, ReadClass};
use rejoin_core::replica::disk::{ReadSettings, ShardDisk};
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::layout::{object_key, retained_range};
use rejoin_core::replica::span_read::{SpanPart, SpanRead};
use rejoin_core::replica::storage::{Batch, Item, KeyOrder, ReadLimit, Storage, StorageError};
use rejoin_core::ring::partition::PartitionId;
use rejoin_sim::memory::Memory;

const PLACES: u8 = 12;
const READS: u8 = 24;

fn key(number: u8) -> Key {
    Key::new(
        BucketName::new("b").expect("a good name"),
        vec![number].into(),
    )
    .expect("a good key")
}

/// Six records, then three entries in each of two merge logs.
fn place(number: u8) -> Bytes {
    match number {
        0..6 => object_key(PartitionId(0), &key(number)),
        _ => [
            &retained_range(PartitionId(0), &key(number / 3)).start[..],
            &[number; 24],
        ]
        .concat()
        .into(),
    }
}

fn read(storage: &impl Storage, number: u8) -> Result<Vec<Item>, StorageError> {
    match number {
        0..6 => Ok(Vec::from_iter(
            storage
                .get(&place(number))?
                .map(|value| (place(number), value)),
        )),
        6..8 => storage.scan(retained_range(PartitionId(0), &key(number - 4)), 9),
        _ => {
            let limit = ReadLimit {
                items: 1 + usize::from(number % 5),
                bytes: 300,
            };
            storage.scan_from(
                place(number % 4)..place(number / 2),
                KeyOrder::Ascending,
                limit,
            )
        }
    }
}

proptest! {
    #[test]
    fn a_span_that_is_read_in_parts_has_every_key_up_to_its_last(
        keys in proptest::collection::btree_map(any::<u8>(), 0..12u16, 0..120),
        items in 1..60usize,
        order in proptest::sample::select(vec![KeyOrder::Ascending, KeyOrder::Descending]),
    ) {
        let (mut memory, mut batch) = (Memory::default(), Batch::default());
        for (number, partition) in &keys {
            batch.put(object_key(PartitionId(partition * partition / 12), &key(*number)), Bytes::new());
        }
        memory.apply(batch).unwrap();
        let parts = Vec::from_iter((0..12).map(|number| SpanPart { partition: PartitionId(number), hint_for: None, with_objects: false }));
        let (purpose, limit) = ((RequestId { life: 1, count: 1 }, 0), ReadLimit { items, bytes: 1 << 20 });
        let read = SpanRead::new(purpose, key(0).bucket(), &parts, &Default::default(), ScanSpan::new(&Bytes::new(), &Bytes::new(), &Bytes::new(), order), limit);
        let joined = read.join(read.split(8).map(|part| part.run(&memory).unwrap()).collect());
        prop_assert!(read.run(&memory).unwrap().items.starts_with(&joined.items));
        prop_assert_eq!((joined.more, joined.items.is_empty()), (joined.items.len() < keys.len(), keys.is_empty()));
    }

    #[test]
    fn a_read_returns_what_the_engine_has_and_does_not_block_after_its_probe(
        cache_bytes in 0..12_000usize,
        steps in proptest::collection::vec((0..8u8, any::<u8>(), any::<u8>()), 0..400),
    ) {
        let mut disk = ShardDisk::new(Memory::default());
        disk.read_asynchronously(ReadSettings { cache_bytes, jobs_max: 6 });
        let (mut started, mut finished) = (Vec::new(), Vec::new());
        for (kind, a, b) in steps {
            disk.begin_step(Millis(0));
            let mut batch = Batch::default();
            match kind {
                0 => batch.put(place(a % PLACES), vec![a; b.into()].into()),
                1 => batch.delete(place(a % PLACES)),
                2 if !started.is_empty() => {
                    let job: rejoin_core::replica::disk::jobs::ReadJob = started.swap_remove(usize::from(a) % started.len());
                    finished.push(job.run(disk.engine()));
                }
                3 if !finished.is_empty() => disk.on_finished(finished.swap_remove(usize::from(a) % finished.len())),
                _ => {
                    let (number, class) = (a % READS, [ReadClass::Client, ReadClass::Bulk][usize::from(b % 2)]);
                    let is_loaded = disk.is_loaded(&DiskWaiter::Lookup(number.into()), class, || read(&disk, number));
                    let blocked = disk.blocking_reads();
                    prop_assert_eq!(read(&disk, number), read(disk.engine(), number));
                    prop_assert!(!is_loaded || disk.blocking_reads() == blocked);
                }
            }
            disk.apply(batch).unwrap();
            started.extend(std::iter::from_fn(|| disk.next_job()));
            prop_assert!(started.len() + finished.len() <= 6);
        }
    }
}
