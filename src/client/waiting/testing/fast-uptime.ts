import { afterAll, beforeAll, spyOn } from "bun:test";
import { Settling } from "../settling.ts";

/** An in-memory agent has a virtual clock, but waits use the real one. In the calling file, a watch of 10 s takes 0.2 s. */
export function speedUpUptime(): void {
  let spy: { mockRestore(): void } | undefined;
  beforeAll(() => {
    const real = Object.getOwnPropertyDescriptor(Settling.prototype, "uptimeMs")
      ?.value as Settling["uptimeMs"];
    spy = spyOn(Settling.prototype, "uptimeMs").mockImplementation(function (this: Settling, replica) {
      return 50 * real.call(this, replica);
    });
  });
  afterAll(() => spy?.mockRestore());
}
