//! What the conformance cases for collections do not cover.

use drover_service::testing::Entity;
use drover_service::{Collection, Error, Range, Result, Service, Turn};

const TEXTS: Collection<String> = Collection::new("texts");

fn keys(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|i| format!("{:05}", i))
}

fn entity(count: usize, size: usize, body: fn(&mut Turn) -> Result<usize>) -> Entity<i64> {
    let service = Service::new("box").command("run", move |_, (), turn| body(turn));
    Entity::new(service, "a").with_entries(&TEXTS, keys(count).map(|key| (key, "x".repeat(size))))
}

#[test]
fn an_ignored_stop_still_ends_the_turn() {
    let mut entity = entity(2, 7, |turn| Ok(TEXTS.get(turn, "00001").ok().flatten().unwrap_or_default().len()));
    assert_eq!(entity.ask("run", ()), Ok(7));
}

#[test]
fn the_kit_answers_ranges_and_stores_writes() {
    let mut entity = entity(5, 1, |turn| {
        for reverse in [false, false, true, true] {
            let first = TEXTS.range(turn, Range { reverse, limit: 1, ..Range::default() })?.remove(0);
            TEXTS.delete(turn, &first.key);
        }
        Ok(TEXTS.count(turn)? as usize)
    });
    assert_eq!(entity.ask("run", ()), Ok(1));
    assert_eq!(entity.entries(&TEXTS), [("00002".into(), "x".into())].into());
}

#[test]
fn each_turn_has_its_own_id() {
    let mut entity = entity(1, 1, |turn| {
        let id = turn.turn_id()?;
        TEXTS.set(turn, &id, &id)?;
        Ok(TEXTS.count(turn)? as usize)
    });
    assert_eq!([entity.ask("run", ()), entity.ask("run", ())], [Ok(2), Ok(3)]);
}

#[test]
fn the_kit_enforces_the_limits() {
    for mut entity in [
        entity(10_001, 1, |turn| Ok(TEXTS.get_many(turn, keys(10_001))?.len())),
        entity(300, 1, |turn| keys(257).try_fold(0, |_, key| TEXTS.get(turn, &key).map(|_| 0))),
        entity(0, 0, |turn| TEXTS.set(turn, "a", &"x".repeat(1 << 20)).map(|()| 0)),
        entity(5, 1_000_000, |turn| Ok(TEXTS.get_many(turn, keys(5))?.len())),
        entity(5, 1_000_000, |turn| Ok(keys(5).inspect(|key| TEXTS.delete(turn, key)).count())),
    ] {
        let before = entity.entries(&TEXTS).len();
        assert!(matches!(entity.ask::<usize>("run", ()), Err(Error::Refused(r)) if r.code == "too-large"));
        assert_eq!(entity.entries(&TEXTS).len(), before);
    }
}

#[test]
#[should_panic(expected = "want a name")]
fn an_invalid_name_is_refused() {
    Collection::<i64>::new("a.b");
}

#[test]
#[allow(clippy::unit_arg)]
fn the_kit_limits_the_state_and_the_work() {
    type Body = fn(&mut String, usize, &mut Turn) -> Result<()>;
    let cases: [(usize, Body); 6] = [
        ((1 << 20) - 2, |state, n, _| Ok(*state = "x".repeat(n))),
        ((1 << 20) - 2, |_, n, turn| turn.append("x".repeat(n)).map(drop)),
        (1000, |_, n, turn| Ok(keys(n).for_each(|key| turn.alarm_at(&key, 0, ())))),
        ((4 << 20) - 9, |_, n, turn| Ok(turn.alarm_at("a", 0, "x".repeat(n)))),
        ((5 << 20) - 265, |_, n, turn| Ok(turn.tell("t", "a", "c", "x".repeat(n)))),
        ((16 << 10) - 2, |_, n, turn| Ok(turn.send_with("t", "a", "c", 1, "done", "x".repeat(n)))),
    ];
    for (most, body) in cases {
        let mut entity = Entity::new(Service::new("box").command("run", body), "a");
        assert_eq!(entity.ask("run", most), Ok(()));
        assert!(entity.ask::<()>("run", most + 1).is_err(), "{}", most);
    }
}
