//! What the conformance cases do not cover.

use std::time::Duration;

use drover_service::testing::{Entity, START};
use drover_service::{record, Answer, Error, FromJson, Service, ToJson, Value};

record! {
    #[derive(Debug, PartialEq)]
    enum Size { Small = "small", Large = "large" }
}

record! {
    #[derive(Debug, PartialEq)]
    struct Order {
        r#type: Size,
        counts: Vec<u8> = vec![1],
        note: Option<String>,
    }
}

fn parse<T: FromJson>(text: &str) -> Result<T, String> {
    text.parse().and_then(T::from_json).map_err(|error| error.to_string())
}

#[test]
fn json_passes_through_unchanged() {
    let text = r#"{"a":[0.10,1e400,-9223372036854775809,true,null,{}],"\"\\\n\u0001":"é🐑"}"#;
    assert_eq!(parse::<Value>(text).unwrap().to_string(), text);
    assert_eq!(parse(r#""\ud83d\udc11\ud83d\u0041\udc11""#), Ok("🐑\u{fffd}A\u{fffd}".to_owned()));
    assert_eq!(parse(&u128::MAX.to_json().to_string()), Ok(u128::MAX));
    assert_eq!(parse(&1e300.to_json().to_string()), Ok(1e300));
}

#[test]
fn invalid_json_is_an_error() {
    for text in ["", "01", "1.", "-", "[1,]", "{\"a\"}", "nul", "1 2", "é", "\"\n\"", r#""\é""#, r#""\u+123""#, "\"a"]
    {
        assert!(parse::<Value>(text).is_err(), "{}", text);
    }
}

#[test]
fn records_have_defaults_and_name_the_path() {
    assert_eq!(parse(r#"{"type":"large","x":1}"#), Ok(Order { r#type: Size::Large, counts: vec![1], note: None }));
    assert_eq!(parse::<Order>("{}").unwrap_err(), "want one of small, large at $.type");
    let error = parse::<Order>(r#"{"type":"small","counts":[1,256]}"#).unwrap_err();
    assert_eq!(error, "want an integer (u8) at $.counts[1]");
}

fn service() -> Service<i64> {
    Service::new("test")
        .command("big", |_, len: usize, _| Ok("x".repeat(len)))
        .command("start", |_, (), turn| {
            turn.alarm_at("tick", 0, ());
            turn.alarm_after("tick", Duration::from_secs(1), ());
            turn.send("other", "b", "add", (), None);
            Ok(())
        })
        .command("end", |_, (), turn| {
            turn.alarm_at("before", START + 1, ());
            turn.delete();
            turn.alarm_at("after", START + 1, ());
            Ok(())
        })
        .alarm("tick", |ticks, (), turn| {
            *ticks += 1;
            turn.alarm_after("tick", Duration::from_secs(1), ());
            Ok(())
        })
        .answer("paid", |ticks, answer: Answer<i64>, _| answer.map(|n| *ticks = n).map_err(Error::Refused))
}

fn handle(turns: &[&str]) -> String {
    let entity = format!(r#"{{"id":"a","turns":[{}]}}"#, turns.join(","));
    service().handle(&format!(r#"{{"v":1,"op":"turns","entities":[{}]}}"#, entity)).unwrap()
}

#[test]
fn a_deep_message_affects_only_its_turn() {
    let deep = format!(r#"{{"command":"big","message":{}{}}}"#, "[".repeat(9000), "]".repeat(9000));
    let answer = handle(&[&deep, r#"{"command":"big","message":1}"#]);
    assert!(answer.contains(r#"[{"bad":"big: want at most 128 levels of nesting at $"},{"reply":"x"}]"#));
}

#[test]
fn a_full_answer_leaves_the_remaining_turns() {
    assert_eq!(handle(&[r#"{"command":"big","message":2200000}"#; 3]).matches("reply").count(), 2);
}

#[test]
fn a_send_without_an_answer_has_no_then() {
    assert!(handle(&[r#"{"command":"start"}"#]).contains(r#""command":"add","message":null}]"#));
}

#[test]
fn the_test_kit_runs_alarms_and_answers() {
    let mut entity = Entity::new(service(), "a");
    assert_eq!(entity.ask("start", ()), Ok(()));
    assert_eq!((entity.state(), entity.sends[0].id.as_str()), (None, "b"));
    assert_eq!(entity.advance(Duration::from_millis(3500)), Ok(()));
    assert_eq!((entity.state(), entity.alarm("tick")), (Some(3), Some(START + 4000)));
    assert_eq!(entity.answer("paid", Ok(9)), Ok(()));
    assert_eq!(entity.state(), Some(9));
    assert!(matches!(entity.with_state(1, "text").ask::<()>("start", ()), Err(Error::Failed(_))));
}

#[test]
fn a_delete_discards_only_the_alarms_before_it() {
    assert!(!handle(&[r#"{"command":"end"}"#]).contains("before"));
    let mut entity = Entity::new(service(), "a");
    assert_eq!(entity.ask("end", ()), Ok(()));
    assert_eq!((entity.alarm("before"), entity.alarm("after")), (None, Some(START + 1)));
}

record! {
    #[derive(Clone, PartialEq)]
    struct Line { n: u8 }
}

#[test]
fn unknown_fields_follow_their_element() {
    const LOST: &str = r#""failed":"the change would lose the stored field \"x\""#;
    type Lines = std::collections::BTreeMap<String, Vec<Line>>;
    let service = Service::new("t").command("set", |state: &mut Lines, lines: Lines, _| {
        *state = lines;
        Ok(())
    });
    let stored = r#""version":1,"state":{"a":[{"n":1,"x":1},{"n":2,"x":2}]}"#;
    for (message, want) in [
        (r#"{"a":[{"n":2},{"n":1}]}"#, r#"{"a":[{"n":2,"x":2},{"n":1,"x":1}]}"#),
        (r#"{"a":[{"n":2},{"n":2}]}"#, r#"{"a":[{"n":2,"x":1},{"n":2,"x":2}]}"#),
        (r#"{"a":[{"n":2},{"n":3}]}"#, LOST),
        (r#"{"a":[{"n":2}]}"#, r#"{"a":[{"n":2,"x":2}]}"#),
        (r#"{"b":[{"n":1}]}"#, LOST),
    ] {
        let turns = format!(r#""turns":[{{"command":"set","message":{}}}]"#, message);
        let answer = service.handle(&format!(r#"{{"v":1,"op":"turns","entities":[{{{},{}}}]}}"#, stored, turns));
        assert!(answer.as_ref().unwrap().contains(want), "{:?}", answer);
    }
}

#[test]
fn the_kit_keeps_a_log() {
    let service = Service::<i64>::new("room")
        .command("post", |_, text: String, turn| turn.append(text))
        .command("trim", |_, position, turn| turn.trim(position))
        .command("delete", |_, (), turn| {
            turn.delete();
            Ok(())
        });
    let mut room = Entity::new(service, "a");
    assert_eq!(room.ask("post", "x"), Ok(1));
    assert_eq!(room.ask("post", "y"), Ok(2));
    assert_eq!(room.ask("trim", 1), Ok(()));
    assert_eq!(room.log, [(2, "y".to_json())].into());
    assert_eq!(room.ask("delete", ()), Ok(()));
    assert!(room.log.is_empty());
    assert_eq!(room.ask("post", "z"), Ok(3));
}
