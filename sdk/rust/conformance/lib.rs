//! The service of sdk/conformance/README.md. It also has `panic`, for the tests of traps.

mod entries;

use std::time::Duration;

use drover_service::{export, record, Answer, EffectOptions, Error, Result, Service, ToJson, Turn};
use entries::{upgrade_card, Operation, CARDS, ITEMS};

record! {
    #[derive(Clone, Default, PartialEq)]
    struct State {
        count: i64 = 0,
        notes: Vec<String> = Vec::new(),
    }

    struct StateV1 {
        n: i64,
    }

    struct Info {
        id: String,
        now: i64,
        key: String,
        epoch: u64,
        new: bool,
    }
}

fn info(_: &mut State, _: (), turn: &mut Turn) -> Result<Info> {
    let key = turn.key().unwrap_or_default().into();
    Ok(Info { id: turn.id().into(), now: turn.now(), key, epoch: turn.epoch(), new: turn.is_new() })
}

fn add(state: &mut State, n: i64) -> Result<i64> {
    state.count = state.count.checked_add(n).ok_or_else(|| Error::failed("the count overflows"))?;
    Ok(state.count)
}

fn fail(state: &mut State, _: (), turn: &mut Turn) -> Result<()> {
    add(state, 1)?;
    state.notes.push("lost".into());
    turn.tell("other", "lost", "add", 1);
    Err(Error::failed("boom"))
}

fn plan(_: &mut State, _: (), turn: &mut Turn) -> Result<()> {
    turn.alarm_at("ring:7", 5, 7);
    turn.cancel_alarm("ring:8");
    turn.send_with("other", "b", "add", 1, "sent", "s");
    turn.cancel_effect("old");
    let timeout = Some(Duration::from_secs(2));
    let options =
        EffectOptions { id: Some("new"), timeout, attempts: Some(3), context: "e".to_json(), log_after: None };
    turn.effect_with("charge", 1, Some("sent"), options);
    turn.effect("charge", 2, Some("sent"));
    turn.retry_delay(Duration::from_millis(1500))
}

fn sent(state: &mut State, answer: Answer<i64>, turn: &mut Turn) -> Result<()> {
    state.notes.extend(turn.context::<Option<String>>()?);
    match answer {
        Ok(n) => return add(state, n).map(drop),
        Err(refusal) => state.notes.push(refusal.code),
    }
    Ok(())
}

fn migrate(state: &mut State, turn: &mut Turn) -> Result<()> {
    while let Some(key) = state.notes.last().and_then(|note| note.strip_prefix("move:")) {
        ITEMS.set(turn, key, &true.to_json())?;
        state.notes.pop();
    }
    Ok(())
}

#[allow(clippy::unit_arg)]
fn conformance() -> Service<State> {
    Service::new("conformance")
        .release("1")
        .version(2)
        .upgrade(1, |old: StateV1| State { count: old.n, notes: Vec::new() })
        .command("add", |state, n, _| add(state, n))
        .read("get", |state, (), _| Ok(state.count))
        .command("note", |state, note, _| {
            state.notes.push(note);
            Ok(state.notes.len())
        })
        .migrate(migrate)
        .upgrade_entries(CARDS, upgrade_card)
        .command("entries", |_, ops: Vec<Operation>, turn| {
            ops.iter().map(|op| op.run(turn)).collect::<Result<Vec<_>>>()
        })
        .read("peek", |_, ops: Vec<Operation>, turn| ops.iter().map(|op| op.read(turn)).collect::<Result<Vec<_>>>())
        .command("info", info)
        .command("stamp", |_, (), turn| turn.turn_id())
        .command("refuse", |state, (), _| add(state, 1).and(Err::<(), _>(Error::refused("no", "refused"))))
        .command("keep", |state, (), _| add(state, 1).and(Err::<(), _>(Error::refused_and_kept("no", "refused"))))
        .command("fail", fail)
        .command("plan", plan)
        .command("arm", |_, at, turn| Ok(turn.alarm_at("ring", at, 7)))
        .command("disarm", |_, (), turn| Ok(turn.cancel_alarm("ring")))
        .command("send", |_, id: String, turn| Ok(turn.send("other", &id, "add", 1, Some("sent"))))
        .command("tell", |_, id: String, turn| Ok(turn.tell("other", &id, "add", 1)))
        .command("charge", |_, n: i64, turn| Ok(turn.effect("charge", n, Some("sent"))))
        .command("delete", |_, (), turn| Ok(turn.delete()))
        .command("post", |_, text: String, turn| turn.append(text))
        .command("unpost", |_, (), turn| turn.append("lost").and(Err::<(), _>(Error::refused("no", "refused"))))
        .command("trim", |_, position, turn| turn.trim(position).and(turn.next_position()))
        .command("recall", |_, after, turn| {
            let options = EffectOptions { log_after: Some(after), ..Default::default() };
            Ok(turn.effect_with("recall", 0, Some("sent"), options))
        })
        .command("panic", |state, i: usize, _| Ok(state.notes[i].clone()))
        .alarm("ring", |state, n, _| add(state, n).map(drop))
        .answer("sent", sent)
}

export!(conformance);
