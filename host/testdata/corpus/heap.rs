//! Fills a vector, which must not overlap the input.

use std::ptr::read_volatile;

use drover::{Config, Description, Error, Plan, Snapshot, Strategy};

struct Heap;

impl Strategy for Heap {
    const DESCRIPTION: Description = Description { name: "heap", version: "1", summary: "", config: &[] };

    fn configure(_: Config) -> Result<(), Error> {
        Ok(())
    }

    fn allocate(s: &Snapshot, homes: &mut [Option<u32>]) -> Result<(), Error> {
        let block = vec![7u8; 80_000];
        let weight = unsafe {
            read_volatile(&block.as_ptr());
            read_volatile(&s.nodes[0].weight)
        };
        homes[0] = Some(0);
        (weight == 100).then_some(()).ok_or("the input has changed")
    }

    fn rebalance(_: &Snapshot, _: &mut Plan) -> Result<(), Error> {
        Ok(())
    }
}

drover::strategy!(Heap);
