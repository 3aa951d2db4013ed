import { expect, test } from "bun:test";
import { hasPrograms } from "../../../../test/integration/machine-needs.ts";
import { selfSigned } from "../../tokens/self-signed.ts";
import { certificateId, earliestRenewalMs, isPollDue, withRenewalInfo } from "./renewal-info.ts";
import { dayMs } from "./served.ts";

const ordered = {
  host: "shop.test",
  pem: "",
  authority: "a",
  notBeforeMs: 0,
  notAfterMs: 80 * dayMs,
  renewAtMs: 55 * dayMs,
  obtainedAtMs: 0,
};
const days = (start: number, end: number) => ({ window: { startMs: start * dayMs, endMs: end * dayMs } });

test.skipIf(!hasPrograms("certificate IDs", ["openssl"]))(
  "the certificate ID consists of the authority key ID and the serial with its sign byte",
  () => {
    const words =
      "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=a -set_serial 0x87654321 " +
      "-addext subjectKeyIdentifier=fbff01 -addext authorityKeyIdentifier=keyid:always";
    expect(certificateId(Bun.spawnSync(["openssl", ...words.split(" ")]).stdout.toString())).toBe(
      "-_8B.AIdlQyE",
    );
    expect([certificateId(selfSigned("no key ID")), certificateId("no PEM")]).toEqual([undefined, undefined]);
  },
);

test("the renewal time is picked once per window, and leaves a quarter of the lifetime", () => {
  const first = withRenewalInfo(ordered, days(40, 42), 0, 0.5);
  expect(first.renewAtMs).toBe(41 * dayMs);
  expect(withRenewalInfo(first, days(40, 42), 0, 0).renewAtMs).toBe(41 * dayMs);
  expect(withRenewalInfo(first, {}, 0, 0).renewAtMs).toBe(41 * dayMs);
  expect(withRenewalInfo(first, days(1, 2), 3 * dayMs, 0).renewAtMs).toBe(dayMs);
  expect(withRenewalInfo(first, days(90, 91), 0, 0).renewAtMs).toBe(60 * dayMs);
});

test("a window does not postpone a renewal that was requested", () => {
  expect(withRenewalInfo({ ...ordered, renewAtMs: 0 }, days(40, 42), 1, 0).renewAtMs).toBe(0);
});

test("Retry-After sets the next poll, between a minute and a day", () => {
  const pollAt = (waitMs?: number) => withRenewalInfo(ordered, { waitMs }, 0, 0).renewalInfo?.pollAtMs;
  expect([1_000, 3_600_000, 7 * dayMs, undefined].map(pollAt)).toEqual([60_000, 3_600_000, dayMs, dayMs / 4]);
  const polled = withRenewalInfo(ordered, { waitMs: dayMs }, 0, 0);
  const times = [dayMs - 1, dayMs, ordered.renewAtMs];
  expect(times.map((nowMs) => isPollDue(polled, "a", nowMs))).toEqual([false, true, false]);
  expect(isPollDue(polled, "another", dayMs)).toBe(false);
});

test("a CA that requests immediate renewal of every certificate gets one order per day", () => {
  const rejected = withRenewalInfo(ordered, days(-2, -1), 0, 0);
  const successor = { ...ordered, earliestRenewalMs: earliestRenewalMs(rejected, 0) };
  expect(withRenewalInfo(successor, days(-2, -1), 0, 0).renewAtMs).toBe(dayMs);
  expect(earliestRenewalMs(rejected, 30 * dayMs)).toBeUndefined();
});
