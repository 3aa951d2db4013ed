/** The program's resource counters, which only the guest's kernel knows. A silent guest delays no caller for long. */
import type { LimitCounts } from "../../../../model/problems/limit-hits.ts";
import { type Clock, pause } from "../../../../ports/clock.ts";
import { fieldIn, readUnified, type GroupUsage } from "../../monitored/cgroups/cgroup-usage.ts";
import type { ControlChannel } from "./control-channel.ts";
import { guestCgroup } from "./guest-config.ts";

export interface GuestSample {
  readonly cpuMicros: number;
  readonly usage: Omit<GroupUsage, "cpuMicros" | "receivedBytes" | "sentBytes">;
  readonly limits: LimitCounts;
  readonly wallMs: number;
}

export interface CountersPorts {
  readonly clock: Clock;
  readonly control: Pick<ControlChannel, "run" | "post">;
  readonly isFrozen: () => boolean;
  /** Returns the CPU time of the whole VM. */
  readonly hostCpuMicros: () => number;
}

/** Low enough that sums of counters remain safe integers. */
const countMax = 2 ** 50;
const waitMs = 1_000;
const clockErrorMaxMs = 1_000;
const files = "cpu.stat memory.current memory.max memory.stat memory.events pids.current pids.events io.stat";
const script = `echo "clock:$EPOCHREALTIME"; (cd /sys/fs/cgroup${guestCgroup}/program && exec head -n 99 ${files})`;

export class GuestCounters {
  readonly #ports: CountersPorts;
  #sample: GuestSample | undefined;
  #request: Promise<void> | undefined;
  #cpuMicros = 0;
  #silentMicros = 0;
  /** The VM's CPU time at the newest sample. */
  #hostMicros: number | undefined;

  constructor(ports: CountersPorts) {
    this.#ports = ports;
  }

  /** The newest sample, if the guest has ever responded. */
  get sample(): GuestSample | undefined {
    return this.#sample;
  }

  /** The program's CPU time. While the guest is silent, the whole VM's time counts, so it does not seem idle. */
  get cpuMicros(): number {
    return this.#cpuMicros + this.#silentMicros;
  }

  /** Requests a new sample, and waits briefly for it. Never rejects. */
  async refresh(): Promise<void> {
    const { clock, isFrozen, hostCpuMicros } = this.#ports;
    if (isFrozen()) return;
    this.#hostMicros ??= hostCpuMicros();
    const before = this.#sample;
    const waiting = new AbortController();
    this.#request ??= this.#read()
      .catch(() => undefined)
      .finally(() => (this.#request = undefined));
    await Promise.race([this.#request, pause(clock, waitMs, waiting.signal)]);
    waiting.abort();
    if (this.#sample === before)
      this.#silentMicros = Math.max(this.#silentMicros, hostCpuMicros() - this.#hostMicros);
  }

  async #read(): Promise<void> {
    const { clock, control, hostCpuMicros } = this.#ports;
    const sentMs = clock.wallMs();
    const sample = parseSample(await control.run(script));
    // A guest also counts the time in which the host did not run it, so the VM's time is an upper bound.
    const hostMicros = hostCpuMicros();
    const usedMicros =
      this.#sample === undefined
        ? Math.min(sample.cpuMicros, hostMicros)
        : Math.min(sample.cpuMicros - this.#sample.cpuMicros, hostMicros - (this.#hostMicros ?? 0));
    this.#cpuMicros += Math.max(this.#silentMicros, usedMicros);
    this.#silentMicros = 0;
    this.#hostMicros = hostMicros;
    this.#sample = sample;
    // The guest has no NTP client. The correction is relative, so it stays right if it runs late.
    const behindMs = Math.min(Math.max(sample.wallMs, sentMs), clock.wallMs()) - sample.wallMs;
    if (Math.abs(behindMs) > clockErrorMaxMs)
      await control.post(
        `date -s @$(((\${EPOCHREALTIME/./} / 1000 + ${Math.round(behindMs)} + 500) / 1000))`,
      );
  }
}

/** Parses the reply to `script`. Every number in the result is a safe, non-negative integer. */
export function parseSample(reply: string): GuestSample {
  const sections = reply.split(/^==> (\S+) <==\n/m);
  const read = (file: string): string =>
    sections.includes(file) ? (sections[sections.indexOf(file) + 1] ?? "") : "";
  const usage = readUnified((_controller, file) => read(file));
  return {
    cpuMicros: count(fieldIn(read("cpu.stat"), "usage_usec")),
    usage: {
      memoryBytes: count(usage.memoryBytes),
      memoryLimitBytes: count(usage.memoryLimitBytes),
      readBytes: count(usage.readBytes),
      writtenBytes: count(usage.writtenBytes),
      pids: count(Number(read("pids.current"))),
    },
    limits: {
      oomKills: count(fieldIn(read("memory.events"), "oom_kill")),
      refusedForks: count(fieldIn(read("pids.events"), "max")),
    },
    wallMs: count(Math.round(1_000 * Number(/^clock:(.*)/.exec(reply)?.[1]))),
  };
}

function count(value: number): number {
  return Number.isInteger(value) && value > 0 && value <= countMax ? value : 0;
}
