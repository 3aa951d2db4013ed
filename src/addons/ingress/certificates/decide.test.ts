import { expect, test } from "bun:test";
import * as fc from "fast-check";
import {
  afterSelfCheck,
  coversNames,
  cleanupActionOf,
  currentPace,
  nextStep,
  ordersMax,
  ordersWindowMs,
  redated,
  renewalMs,
  retryAfterMs,
  type OrderContext,
  type SelfCheck,
  type NameFacts,
} from "./decide.ts";
import { ClockSteps } from "./clock-steps.ts";
import { isPollDue } from "./renewal-info.ts";
import { dayMs } from "./served.ts";
import { rounds } from "../../../../test/rounds.ts";

const host = "shop.muster.dev";
const all: OrderContext = { nowMs: 0, authority: "a", isPublic: true, hasHook: false, placedMs: [] };
const good: SelfCheck = { hasAddress: true };
const bad: SelfCheck = { hasAddress: true, obstacle: { message: "wrong" } };
const looked = afterSelfCheck(undefined, good, 0);
const ordered = { host, pem: "", notBeforeMs: 0, notAfterMs: 90, renewAtMs: 60, authority: "a" };

/** Returns the times, in seconds, at which a host is ordered if every validation fails. */
function ordersOf(lookAt: (second: number) => SelfCheck, seconds: number): number[] {
  let name: NameFacts = { host };
  const orders: number[] = [];
  for (let second = 0; second < seconds; second += 1) {
    const nowMs = second * 1_000;
    const { action } = nextStep(name, { ...all, nowMs });
    if (action === "look")
      name = { ...name, selfCheck: afterSelfCheck(name.selfCheck, lookAt(second), nowMs) };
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

test("the backoff grows after each failure, and faster for a host that fails the self-check", () => {
  expect(minutes(ordersOf(() => good, 10_000))).toEqual([0, 1, 6, 36, 156]);
  expect(minutes(ordersOf(() => bad, 30_000))).toEqual([1, 61, 421]);
  expect(minutes(ordersOf(() => ({ ...bad, hasAddress: false }), 4_000))).toEqual([60]);
});

test("a host is ordered within 30 s of passing the self-check, regardless of earlier blind orders", () => {
  const [, , third = 0] = ordersOf((second) => (second < 5_000 ? bad : good), 5_100);
  expect(third).toBeWithin(5_000, 5_033);
});

test("a flapping host has at most five failed validations per hour", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.boolean(), { minLength: 1, maxLength: 40 }),
      fc.integer({ min: 10, max: 600 }),
      (states, duration) => {
        const orders = ordersOf(
          (second) => (states[Math.floor(second / duration) % states.length] === true ? good : bad),
          10_000,
        );
        expect(orders.filter((second, at) => (orders[at + 5] ?? Infinity) - second < 3_600)).toEqual([]);
      },
    ),
    { numRuns: rounds(10, 100) },
  );
});

test("a certificate is renewed only when it is due or the CA changes", () => {
  expect(nextStep({ host, ordered, selfCheck: looked }, all)).toEqual({});
  expect(nextStep({ host, ordered, selfCheck: looked }, { ...all, nowMs: 60 })).toEqual({ action: "order" });
  expect(nextStep({ host, ordered, selfCheck: looked }, { ...all, authority: "b" })).toEqual({
    action: "order",
  });
});

test("orders queue at the rate limit, and blind orders use at most half of it", () => {
  const placed = (count: number) => ({
    ...all,
    nowMs: 70_000,
    placedMs: Array.from({ length: count }, (_, at) => at),
  });
  const name = (look: SelfCheck) => ({
    host,
    selfCheck: { ...afterSelfCheck(undefined, look, 0), atMs: 70_000 },
  });
  expect(nextStep(name(good), placed(ordersMax - 1)).action).toBe("order");
  expect(nextStep(name(good), placed(ordersMax))).toEqual({
    obstacle: { message: expect.any(String), retryAtMs: ordersWindowMs },
    isExpected: true,
  });
  expect(nextStep(name(bad), placed(ordersMax / 2 - 1)).action).toBe("blind");
  expect(nextStep(name(bad), placed(ordersMax / 2)).action).toBeUndefined();
});

test("a full store blocks new hosts but not renewals", () => {
  const full = { message: "full" };
  expect(nextStep({ host, selfCheck: looked }, { ...all, full })).toEqual({ obstacle: full });
  expect(nextStep({ host, ordered, selfCheck: looked }, { ...all, nowMs: 60, full })).toEqual({
    action: "order",
  });
});

test.each([
  "nas.local",
  "localhost",
  "a.localhost",
  "wiki.internal",
  "*.home.arpa",
  "wiki",
  "shop.example.org",
])("%s is neither checked nor ordered from a public CA", (name) => {
  const { action, obstacle } = nextStep({ host: name }, all);
  expect([action, obstacle?.message]).toEqual([
    undefined,
    expect.stringContaining(
      /(local|localhost)$/.test(name) ? "Muster requests no certificates" : "no public authority signs",
    ),
  ]);
});

test("an internal name is ordered from a private CA", () => {
  expect(nextStep({ host: "wiki.internal", selfCheck: looked }, { ...all, isPublic: false })).toEqual({
    action: "order",
  });
});

test("renewal is at a random time after two thirds of the lifetime, and never immediate", () => {
  const life = { notBeforeMs: 0, notAfterMs: 90 * dayMs };
  expect([renewalMs(life, 0, 0), renewalMs(life, 0, 1)]).toEqual([60 * dayMs, 67.5 * dayMs]);
  for (const days of [80, 100]) expect(renewalMs(life, days * dayMs, 0)).toBeGreaterThan((days + 1) * dayMs);
});

test("a certificate is kept for a week after its host is removed", () => {
  const marked = { ...ordered, unwantedSinceMs: 0 };
  expect([
    cleanupActionOf(ordered, true, all),
    cleanupActionOf(ordered, false, all),
    cleanupActionOf(marked, true, all),
  ]).toEqual([undefined, "mark", "unmark"]);
  expect(
    [6, 7].map((days) => cleanupActionOf(marked, false, { nowMs: days * dayMs, isClockSteady: true })),
  ).toEqual([undefined, "remove"]);
});

test("Retry-After accepts seconds or a date, and is capped at a week", () => {
  const headers = ["120", "Thu, 01 Jan 1970 00:01:00 GMT", "99999999999", "soon", null];
  expect(headers.map((one) => retryAfterMs(one, 0))).toEqual([
    120_000,
    60_000,
    7 * dayMs,
    undefined,
    undefined,
  ]);
});

const hooked = { ...all, hasHook: true, nowMs: 10_000 };
const seen = (look: SelfCheck, atMs = hooked.nowMs) => ({ ...afterSelfCheck(undefined, look, 0), atMs });
const failedBy = (challenge: string, failures = 1) => ({
  host,
  authority: "a",
  isBlind: false,
  failures,
  failed: { atMs: 0, why: "failed", challenge },
});
const dead: SelfCheck = { hasAddress: true, deadAddress: { message: "n2 is dead", next: "remove it" } };

test.each<[string, Omit<NameFacts, "host">, string]>([
  ["passes the check", { selfCheck: seen(good) }, "order"],
  ["fails the check", { selfCheck: seen(bad) }, "dns"],
  [
    "has no address",
    { selfCheck: seen({ ...bad, hasAddress: false }), attempt: failedBy("dns-01", 0) },
    "dns",
  ],
  ["has a dead machine's address", { selfCheck: seen(dead) }, "dns"],
  ["has failed HTTP-01", { selfCheck: seen(good), attempt: failedBy("http-01") }, "dns"],
  ["the hook refuses", { selfCheck: seen(bad), attempt: failedBy("dns-01", 0) }, "blind"],
  [
    "was last validated by DNS",
    { selfCheck: seen(good), ordered: { ...ordered, challenge: "dns-01" } },
    "dns",
  ],
])("with a DNS hook, a host that %s is ordered immediately with the right method", (_how, facts, action) => {
  expect<unknown>(nextStep({ host, ...facts }, hooked)).toEqual({ action });
});

test("a host that got its certificate behind a router is renewed without delay or warning", () => {
  const name = { host, selfCheck: seen(bad), ordered: { ...ordered, challenge: "http-01", isBlind: true } };
  expect(nextStep(name, { ...hooked, hasHook: false })).toEqual({ action: "blind" });
});

test("a failed self-check becomes a problem only after validation fails too, and both causes are reported", () => {
  const name = { host, selfCheck: seen(bad) };
  const now = { ...hooked, hasHook: false };
  expect(nextStep(name, now)).toEqual({ obstacle: { message: "wrong" }, isExpected: true });
  expect(nextStep({ ...name, attempt: failedBy("http-01") }, now)).toEqual({
    obstacle: { message: "wrong; failed", retryAtMs: 3_600_000 },
  });
});

test("a dead node's address in DNS is reported as the cause, and keeps the backoff short", () => {
  expect(minutes(ordersOf(() => dead, 4_500))).toEqual([0, 1, 6, 26, 46, 66]);
  expect(nextStep({ host, selfCheck: looked, attempt: failedBy("http-01") }, all).obstacle?.message).toBe(
    "failed",
  );
  expect(
    nextStep({ host, selfCheck: seen(dead, 0), attempt: failedBy("http-01") }, all).obstacle,
  ).toMatchObject({
    message: "n2 is dead; failed",
    next: "remove it",
  });
});

test("a wildcard covers its subdomains unless it cannot be ordered or its renewal is overdue", () => {
  const wildcard = { host: "*.muster.dev" };
  const failing = { ...wildcard, attempt: failedBy("dns-01") };
  expect([coversNames(wildcard, false, hooked), coversNames(wildcard, false, all)]).toEqual([true, false]);
  expect([coversNames(failing, false, hooked), coversNames(failing, true, hooked)]).toEqual([true, false]);
  const covers = (nowMs: number) => coversNames({ ...failing, ordered }, true, { ...hooked, nowMs });
  expect([covers(70), covers(80)]).toEqual([true, false]);
});

const nextYearMs = 365 * dayMs;

test("a failure or a self-check with a future time delays no order", () => {
  const failed = { atMs: nextYearMs, retryAtMs: nextYearMs, why: "" };
  const attempt = { host, authority: "a", isBlind: false, failures: 1, failed };
  const today = { ...all, nowMs: dayMs };
  expect(nextStep({ host, attempt, selfCheck: afterSelfCheck(undefined, good, dayMs) }, today)).toEqual({
    action: "order",
  });
  const selfCheck = afterSelfCheck(undefined, bad, nextYearMs);
  expect(nextStep({ host, selfCheck }, today)).toEqual({ action: "look" });
  expect(afterSelfCheck(selfCheck, bad, dayMs).sinceMs).toBe(dayMs);
});

test("orders and a pause with a future time do not count towards the rate limit", () => {
  const pause = { sinceMs: 0, untilMs: 2 * dayMs, why: "" };
  expect(currentPace({ placedMs: [0, dayMs], pause }, 1)).toEqual({ placedMs: [0], pause });
  for (const future of [
    { ...pause, sinceMs: dayMs },
    { untilMs: nextYearMs, why: "" },
  ])
    expect(currentPace({ placedMs: [], pause: future }, 1).pause).toBeUndefined();
});

test("a certificate that was obtained or polled at a future time is renewed and polled in time", () => {
  const valid = { ...ordered, notAfterMs: 90 * dayMs, renewAtMs: 60 * dayMs, obtainedAtMs: 0 };
  const misdated = { ...valid, obtainedAtMs: nextYearMs, renewAtMs: renewalMs(valid, nextYearMs, 0) };
  expect([redated(valid, 0), redated(misdated, 0)]).toEqual([undefined, valid]);
  expect(isPollDue({ ...valid, renewalInfo: { pollAtMs: nextYearMs } }, "a", 0)).toBe(true);
});

test("a wrong clock neither removes an unused certificate at once nor keeps it for a year", () => {
  const clock = new ClockSteps();
  const actionAt = (unwantedSinceMs: number, nowMs: number, monotonicMs: number) =>
    cleanupActionOf({ ...ordered, notBeforeMs: dayMs, unwantedSinceMs }, false, {
      nowMs,
      isClockSteady: clock.isSteady(nowMs, monotonicMs),
    });
  expect([actionAt(0, 9 * dayMs, 0), actionAt(nextYearMs, 9 * dayMs, 0)]).toEqual(["mark", "mark"]);
  expect(actionAt(9 * dayMs, nextYearMs, dayMs)).toBeUndefined();
  expect(actionAt(9 * dayMs, nextYearMs + dayMs, 2 * dayMs)).toBe("remove");
});
