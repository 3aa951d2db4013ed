/** Tests of the ingress controller's state with a wall clock that is wrong. */
import { afterAll, expect, spyOn, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { hostReleaseMs } from "../../model/ingress/status.ts";
import { DeclaredCertificates } from "./certificates/declared.ts";
import { ControllerState } from "./controller-state.ts";
import { proxySettingsOf } from "./haproxy/settings.ts";
import { listeningOf } from "./listening.ts";

const yearMs = 365 * 86_400_000;
const directory = mkdtempSync(join(tmpdir(), "muster-ingress-"));
afterAll(() => rmSync(directory, { recursive: true }));

test.each([0, 2 * yearMs])(
  "a host stays reserved for 10 minutes, even if the reservation is dated %d",
  (dateMs) => {
    using now = spyOn(performance, "now");
    const state = new ControllerState(directory, listeningOf({}), proxySettingsOf({}));
    const stored = new Map([["shop.test", { namespace: "shop", places: {}, unnamedSinceMs: dateMs }]]);
    const isReservedAfter = (ms: number): boolean => {
      now.mockReturnValue(ms);
      return state.settle(stored, yearMs + ms).has("shop.test");
    };
    expect([0, hostReleaseMs - 1, hostReleaseMs].map(isReservedAfter)).toEqual([true, true, false]);
  },
);

test("declared certificates are checked again when the clock is set back", () => {
  const declared = new DeclaredCertificates(directory, { get: async () => undefined }, () => {});
  declared.update([], yearMs);
  expect([declared.isDue(yearMs), declared.isDue(0)]).toEqual([false, true]);
});
