import { expect, test } from "bun:test";
import type { Logger } from "../../ports/logger.ts";
import { Ages } from "./ages.ts";
import type { PersistedRecordPorts } from "./persisted-record.ts";

const [hourMs, dayMs, yearMs] = [3_600_000, 86_400_000, 365 * 86_400_000];
const weekMs = 7 * dayMs;
const startMs = Date.UTC(2026, 0);
const logger: Logger = { error() {}, warn() {}, info() {}, debug() {}, child: () => logger };

class Machine {
  trueMs = startMs;
  skewMs = 0;
  stored: Uint8Array | undefined;
  #ages = this.#boot();

  reboot(): void {
    this.#ages = this.#boot();
  }

  /** Lets `ms` pass, and returns whether the thing with this timestamp is a week old. */
  async isOldAfter(ms: number, ...stamps: readonly number[]): Promise<boolean> {
    this.trueMs += ms;
    return (await this.#ages.olderThan(weekMs, stamps, (atMs) => ({ key: "copy", atMs }))).length > 0;
  }

  #boot(): Ages {
    const bootMs = this.trueMs;
    const ports: PersistedRecordPorts = {
      logger,
      clock: { now: () => this.trueMs - bootMs, wallMs: () => this.trueMs + this.skewMs, at: () => () => {} },
      store: {
        get: async () => this.stored,
        commit: async ([write]) => void (this.stored = write?.kind === "put" ? write.value : undefined),
      },
    };
    return new Ages(ports, "copies");
  }
}

test.each([
  ["right", 0, 0],
  ["a year ahead at the reading", 0, yearMs],
  ["in 1970 at the reading", 0, -startMs],
  ["a year ahead at the writing", yearMs, 0],
  ["in 1970 at the writing", -startMs, 0],
])("a thing is a week old after a week, with a clock that is %s", async (_, writingMs, readingMs) => {
  const machine = new Machine();
  machine.skewMs = readingMs;
  expect(await machine.isOldAfter(0, startMs + writingMs)).toBe(false);
  expect(await machine.isOldAfter(weekMs - 1, startMs + writingMs)).toBe(false);
  expect(await machine.isOldAfter(1, startMs + writingMs)).toBe(true);
});

test("a thing ages across daily reboots into 1970, but not while the machine is off", async () => {
  const machine = new Machine();
  for (let day = 1; day <= 14; day += 1) {
    machine.trueMs += 12 * hourMs;
    machine.skewMs = -machine.trueMs;
    machine.reboot();
    expect(await machine.isOldAfter(0, startMs)).toBe(false);
    expect(await machine.isOldAfter(12 * hourMs, startMs)).toBe(day === 14);
  }
});

test("a timestamp counts only if it lies between two listings", async () => {
  const machine = new Machine();
  expect(await machine.isOldAfter(2 * weekMs, startMs + hourMs)).toBe(true);
  expect(await machine.isOldAfter(hourMs, startMs + 2 * hourMs)).toBe(false);
});

test("a thing that a listing omits starts again, and an empty listing deletes the record", async () => {
  const machine = new Machine();
  expect(await machine.isOldAfter(weekMs, startMs)).toBe(true);
  await machine.isOldAfter(hourMs);
  expect(machine.stored).toBeUndefined();
  expect(await machine.isOldAfter(hourMs, startMs)).toBe(false);
});
