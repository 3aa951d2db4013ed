import { expect, test } from "bun:test";
import fc from "fast-check";
import {
  afterLook,
  fateOf,
  nextStep,
  ordersMax,
  ordersWindowMs,
  renewalMs,
  retryAfterMs,
  type Circumstances,
  type Look,
  type NameFacts,
} from "./decide.ts";
import { dayMs } from "./served.ts";

const host = "shop.muster.dev";
const all: Circumstances = { nowMs: 0, authority: "a", isPublic: true, hasHook: false, placedMs: [] };
const good: Look = { hasAddress: true };
const bad: Look = { hasAddress: true, obstacle: { message: "wrong" } };
const looked = afterLook(undefined, good, 0);
const ordered = { host, pem: "", notBeforeMs: 0, notAfterMs: 90, renewAtMs: 60, authority: "a" };

/** The seconds at which a name is ordered whose every proof fails. */
function ordersOf(lookAt: (second: number) => Look, seconds: number): number[] {
  let name: NameFacts = { host };
  const orders: number[] = [];
  for (let second = 0; second < seconds; second += 1) {
    const nowMs = second * 1_000;
    const { action } = nextStep(name, { ...all, nowMs });
    if (action === "look") name = { ...name, looked: afterLook(name.looked, lookAt(second), nowMs) };
    else if (action !== undefined) {
      const failures = orders.push(second);
      name = {
        ...name,
        attempt: {
          host,
          authority: "a",
          isBlind: action === "blind",
          failures,
          failed: { atMs: nowMs, why: "" },
        },
      };
    }
  }
  return orders;
}

const minutes = (seconds: readonly number[]) => seconds.map((one) => Math.round(one / 60));

test("pauses grow after failures, and faster for a name that does not seem to lead here", () => {
  expect(minutes(ordersOf(() => good, 10_000))).toEqual([0, 1, 6, 36, 156]);
  expect(minutes(ordersOf(() => bad, 30_000))).toEqual([1, 61, 421]);
  expect(minutes(ordersOf(() => ({ ...bad, hasAddress: false }), 4_000))).toEqual([60]);
});

test("a mended name is ordered within half a minute, whatever its blind orders have cost", () => {
  const [, , third = 0] = ordersOf((second) => (second < 5_000 ? bad : good), 5_100);
  expect(third).toBeWithin(5_000, 5_033);
});

test("however a name comes and goes, an hour has five failed proofs at most", () => {
  fc.assert(
    fc.property(
      fc.array(fc.boolean(), { minLength: 1, maxLength: 40 }),
      fc.integer({ min: 10, max: 600 }),
      (states, span) => {
        const orders = ordersOf(
          (second) => (states[Math.floor(second / span) % states.length] === true ? good : bad),
          10_000,
        );
        expect(orders.filter((second, at) => (orders[at + 5] ?? Infinity) - second < 3_600)).toEqual([]);
      },
    ),
    { numRuns: 100 },
  );
});

test("a certificate rests until its time, or until another authority is named", () => {
  expect(nextStep({ host, ordered, looked }, all)).toEqual({});
  expect(nextStep({ host, ordered, looked }, { ...all, nowMs: 60 })).toEqual({ action: "order" });
  expect(nextStep({ host, ordered, looked }, { ...all, authority: "b" })).toEqual({ action: "order" });
});

test("names queue for the window of orders, and blind ones leave half of it", () => {
  const placed = (count: number) => ({
    ...all,
    nowMs: 70_000,
    placedMs: Array.from({ length: count }, (_, at) => at),
  });
  const name = (look: Look) => ({ host, looked: { ...afterLook(undefined, look, 0), atMs: 70_000 } });
  expect(nextStep(name(good), placed(ordersMax - 1)).action).toBe("order");
  expect(nextStep(name(good), placed(ordersMax))).toEqual({
    obstacle: { message: expect.any(String), retryAtMs: ordersWindowMs },
  });
  expect(nextStep(name(bad), placed(ordersMax / 2 - 1)).action).toBe("blind");
  expect(nextStep(name(bad), placed(ordersMax / 2)).action).toBeUndefined();
});

test("a full store takes no new name, and still renews", () => {
  const full = { message: "full" };
  expect(nextStep({ host, looked }, { ...all, full })).toEqual({ obstacle: full });
  expect(nextStep({ host, ordered, looked }, { ...all, nowMs: 60, full })).toEqual({ action: "order" });
});

test.each([
  "nas.local",
  "localhost",
  "a.localhost",
  "wiki.internal",
  "*.home.arpa",
  "wiki",
  "shop.example.org",
])("%s costs neither a look nor an order at a public authority", (name) => {
  const { action, obstacle } = nextStep({ host: name }, all);
  expect([action, obstacle?.message]).toEqual([
    undefined,
    expect.stringContaining("no public authority signs"),
  ]);
});

test("a private authority is asked for an internal name", () => {
  expect(nextStep({ host: "wiki.internal", looked }, { ...all, isPublic: false })).toEqual({
    action: "order",
  });
});

test("renewal is drawn after two thirds of the life, and is never due at once", () => {
  const life = { notBeforeMs: 0, notAfterMs: 90 * dayMs };
  expect([renewalMs(life, 0, 0), renewalMs(life, 0, 1)]).toEqual([60 * dayMs, 67.5 * dayMs]);
  for (const days of [80, 100]) expect(renewalMs(life, days * dayMs, 0)).toBeGreaterThan((days + 1) * dayMs);
});

test("a certificate outlasts its name by a week", () => {
  const marked = { ...ordered, unwantedSinceMs: 0 };
  expect([fateOf(ordered, true, all), fateOf(ordered, false, all), fateOf(marked, true, all)]).toEqual([
    undefined,
    "mark",
    "unmark",
  ]);
  expect([6, 7].map((days) => fateOf(marked, false, { nowMs: days * dayMs }))).toEqual([undefined, "remove"]);
});

test("Retry-After is seconds or a date, and a week at most", () => {
  const headers = ["120", "Thu, 01 Jan 1970 00:01:00 GMT", "99999999999", "soon", null];
  expect(headers.map((one) => retryAfterMs(one, 0))).toEqual([
    120_000,
    60_000,
    7 * dayMs,
    undefined,
    undefined,
  ]);
});
