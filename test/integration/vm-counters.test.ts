import { expect, test } from "bun:test";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { GuestCounters, parseSample } from "../../src/adapters/runtimes/vm/guest/counters.ts";

test("the CPU time is the guest's, bounded by the VM's, and the VM's while the guest is silent", async () => {
  const now: { guest: number | undefined; host: number } = { guest: 0, host: 0 };
  const run = async (): Promise<string> => {
    if (now.guest === undefined) throw new Error("silent");
    return `==> cpu.stat <==\nusage_usec ${now.guest}\n`;
  };
  const control = { run, post: async () => {} };
  const counters = new GuestCounters({
    clock: new SystemClock(),
    control,
    isFrozen: () => false,
    hostCpuMicros: () => now.host,
  });
  const after = async (guest: number | undefined, host: number): Promise<number> => {
    Object.assign(now, { guest, host });
    await counters.refresh();
    return counters.cpuMicros;
  };
  expect(await after(10, 1_000)).toBe(10);
  expect(await after(10, 1_100)).toBe(10);
  expect(await after(9_000, 1_200)).toBe(110);
  expect(await after(undefined, 1_500)).toBe(410);
  expect(await after(0, 1_600)).toBe(410);
});

test("numbers out of range count as zero", () => {
  const reply = `clock:1e999\n==> pids.current <==\n-1.5\n==> memory.events <==\noom_kill ${"9".repeat(400)}\n`;
  expect(parseSample(reply)).toEqual(parseSample(""));
});
