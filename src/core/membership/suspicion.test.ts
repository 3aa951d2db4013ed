import { expect, test } from "bun:test";
import { Suspicion } from "./suspicion.ts";

const bounds = { minMs: 600, maxMs: 3_600, confirmationsWanted: 3 };
const settings = { bounds, graceMs: 10_000 };

function suspect(evidence: number): Suspicion {
  return new Suspicion(settings, { accuser: "a", evidence }, 0);
}

test("each new accuser shortens the timeout, and a repeated accuser does not", () => {
  const suspicion = suspect(0);
  expect(suspicion.endsAt()).toBe(3_600);
  expect(suspicion.recordRemote("a", 0, 10)).toBe("known");
  expect(suspicion.recordRemote("b", 0, 10)).toBe("confirmed");
  expect(suspicion.endsAt()).toBe(2_100);
  expect(suspicion.recordRemote("c", 0, 10)).toBe("confirmed");
  expect(suspicion.recordRemote("d", 0, 10)).toBe("confirmed");
  expect(suspicion.endsAt()).toBe(600);
  expect(suspicion.recordRemote("e", 0, 10)).toBe("known");
});

test("the grace period starts at the first refusal", () => {
  const suspicion = suspect(0);
  expect(suspicion.recordLocal("self", "refused", 100)).toBe("changed");
  expect(suspicion.endsAt()).toBe(10_100);
  expect(suspicion.recordRemote("b", 1, 300)).toBe("confirmed");
  expect(suspicion.endsAt()).toBe(10_100);
});

test("another member's timeout does not shorten the grace period, and the next local refusal supersedes it", () => {
  const suspicion = suspect(1);
  expect(suspicion.recordRemote("b", 0, 100)).toBe("known");
  expect(suspicion.recordRemote("b", 2, 100)).toBe("confirmed");
  expect(suspicion.endsAt()).toBe(10_000);
  expect(suspicion.recordLocal("self", "refused", 200)).toBe("changed");
  expect(suspicion.evidence).toBe(3);
  expect(suspicion.endsAt()).toBe(10_000);
});

test("a local probe that times out ends the grace period", () => {
  const suspicion = suspect(1);
  expect(suspicion.recordLocal("self", "timeout", 1_000)).toBe("changed");
  expect(suspicion.evidence).toBe(2);
  expect(suspicion.endsAt()).toBe(4_600);
  expect(suspicion.recordRemote("b", 2, 1_100)).toBe("confirmed");
  expect(suspicion.endsAt()).toBe(3_100);
});

test("alternating evidence never extends the grace period", () => {
  const suspicion = suspect(1);
  for (let at = 500; at < 9_800; at += 500) {
    suspicion.recordLocal("self", at % 1_000 === 0 ? "refused" : "timeout", at);
    expect(suspicion.endsAt()).toBeLessThanOrEqual(10_000);
  }
});

test("a local pause extends the timeout", () => {
  const suspicion = suspect(0);
  suspicion.extend(5_000);
  expect(suspicion.endsAt()).toBe(8_600);
});
