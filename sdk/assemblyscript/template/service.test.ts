import "./service";
import { Json, toJson } from "./drover";
import { Entity, expect, served } from "./drover/testing";

export * from "./drover/exports";

const MINUTE: i64 = 60 * 1000;

function tea(count: i32): Json {
  return Json.object().set("item", toJson("tea")).set("count", toJson(count));
}

export function testCheckoutEmptiesTheCart(): void {
  const cart = new Entity(served(), "ada");
  cart.ask("add", tea(2));
  cart.ask("add", tea(1));
  expect(cart.ask("checkout", Json.null()), '{"tea":3}');
  expect(cart.attempt("checkout", Json.null()).get("refused").get("code"), '"empty"');
}

export function testTheCartExpiresAfterItsLastChange(): void {
  const cart = new Entity(served(), "ada");
  cart.ask("add", tea(1));
  cart.advance(20 * MINUTE);
  cart.ask("add", tea(1));
  cart.advance(20 * MINUTE);
  expect(cart.ask("items", Json.null()), '{"tea":2}');
  cart.advance(10 * MINUTE);
  expect(cart.ask("items", Json.null()), "{}");
}
