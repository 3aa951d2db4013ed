/**
 * Turns this node's usage samples into warnings. The machine's warnings are gossiped, and a replica's are part
 * of its status report. Both are stored, so an agent restart neither ends nor repeats a warning.
 */
import type { PromiseEntryView } from "../../core/supervisor/protocol.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { allVolumeMountsOf, isLocalVolume, needsMounter } from "../../model/deployment/template.ts";
import type { CgroupFeature } from "../../model/usage/cgroup-features.ts";
import {
  levels,
  measureFilesystem,
  measureMachine,
  measureThrottling,
  nextWarnings,
  type FilesystemUsage,
  type MachineLoad,
  type Measurement,
  type WarningState,
} from "../../model/usage/thresholds.ts";
import { cpuDelaysBetween } from "../../model/usage/usage-rates.ts";
import {
  areSameWarnings,
  isClockWarning,
  warningKey,
  type ResourceWarning,
} from "../../model/usage/warnings.ts";
import { warningsSchema } from "../../wire/schemas/warnings.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { MetaGossip } from "../fleet/membership/meta-gossip.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../turn/persisted-record.ts";
import { ClockMonitor, type ClockMonitorPorts } from "./clock-monitor.ts";
import type { Reading } from "./usage-rings.ts";

export interface ResourceReaders {
  readonly missingCgroupFeatures?: readonly CgroupFeature[];
  /** Returns the load since the previous call. */
  readonly machineLoad: () => MachineLoad | undefined;
  /** A relative path is in the data directory. Resolves to undefined if the path is missing. May never settle. */
  readonly filesystemUsage: (path: string) => Promise<FilesystemUsage | undefined>;
}

export interface ResourceMonitorPorts extends PersistedRecordPorts, ResourceReaders, ClockMonitorPorts {
  readonly discovery: Pick<Discovery, "sample">;
  readonly promiseTable: Pick<PromiseTableDriver, "entries" | "mounts" | "setWarnings">;
  readonly membership: Pick<Membership, "packetLoss" | "record">;
  readonly metaGossip: Pick<MetaGossip, "setWarnings">;
  /** Returns where the replica's replicated volumes are mounted. */
  readonly imageMountOf: (terms: PromiseTerms) => string | undefined;
  readonly pathWarnings: () => readonly ResourceWarning[];
  readonly hasDivergedCopy: () => boolean;
  readonly discardedList: { readonly warning: ResourceWarning | undefined };
}

/** The parts of the data directory that grow. Each may be a filesystem of its own. */
const directories = [".", "volumes", "copies", "images", "containers", "scratch", "processes", "runtimes"];
const filesystemIntervalMs = 25_000;

interface Filesystem {
  usage?: FilesystemUsage | "missing";
  /** Infinity during a read, so a hung filesystem has only one reader. */
  dueAt: number;
  isWanted: boolean;
}

export class ResourceMonitor {
  readonly #ports: ResourceMonitorPorts;
  readonly #record: PersistedRecord<readonly ResourceWarning[]>;
  readonly #clockMonitor: ClockMonitor;
  readonly #filesystems = new Map<string, Filesystem>();
  #machine: WarningState = { active: [], counts: new Map() };
  #countsByPromise = new Map<string, WarningState["counts"]>();
  #last: Reading | undefined;

  constructor(ports: ResourceMonitorPorts) {
    this.#ports = ports;
    this.#clockMonitor = new ClockMonitor(ports);
    this.#record = new PersistedRecord(ports, {
      key: "warnings",
      schema: warningsSchema,
      subject: "resource warnings",
    });
  }

  get warnings(): readonly ResourceWarning[] {
    const network = [...this.#packetLossWarnings(), ...this.#ports.pathWarnings()];
    return [...this.#machine.active, ...network, ...this.#cgroupWarnings()];
  }

  /** The kernel's features are known from the agent's start, so these warnings are not stored either. */
  #cgroupWarnings(): readonly ResourceWarning[] {
    const { missingCgroupFeatures = [] } = this.#ports;
    return missingCgroupFeatures.map((subject) => ({ kind: "missing-cgroup", subject }));
  }

  /** The membership protocol measures packet loss, so these warnings wait for no sample and are not stored. */
  #packetLossWarnings(): readonly ResourceWarning[] {
    const { membership } = this.#ports;
    const { isOwn, links } = membership.packetLoss.verdict;
    const about = isOwn ? [{}] : links.map((id) => ({ subject: membership.record(id)?.name ?? id }));
    return about.map((one) => ({ kind: "packet-loss", ...one }));
  }

  networkChanged(): void {
    this.#ports.metaGossip.setWarnings(this.warnings);
  }

  /** Must finish before the node's first gossip. */
  async start(): Promise<void> {
    this.#machine = { ...this.#machine, active: (await this.#record.read()) ?? [] };
    this.#ports.metaGossip.setWarnings(this.warnings);
  }

  close(): void {
    this.#record.close();
  }

  /** `reading` is undefined if the containers' usage could not be read. */
  sample(reading: Reading | undefined): void {
    const { promiseTable, machineLoad } = this.#ports;
    this.#setMachine(
      nextWarnings(this.#machine, [
        ...this.#measureDisks(),
        ...measureMachine(machineLoad()),
        ...this.#measureClock(),
        ...(this.#ports.hasDivergedCopy()
          ? [{ warning: { kind: "diverged-copy" }, level: levels.high }]
          : []),
        ...[this.#ports.discardedList.warning ?? []]
          .flat()
          .map((warning) => ({ warning, level: levels.high })),
      ]),
    );
    const counts = this.#countsByPromise;
    this.#countsByPromise = new Map();
    for (const entry of promiseTable.entries()) {
      const { terms, report, desired } = entry;
      if (desired !== "running" || report.phase === "completed") continue;
      const state = nextWarnings(
        { active: report.warnings ?? [], counts: counts.get(terms.id) ?? new Map() },
        [...this.#measureVolumes(terms), ...this.#measureContainers(entry, reading)],
      );
      this.#countsByPromise.set(terms.id, state.counts);
      if (!areSameWarnings(state.active, report.warnings)) promiseTable.setWarnings(terms.id, state.active);
    }
    this.#last = reading;
    for (const [key, one] of this.#filesystems) {
      if (!one.isWanted) this.#filesystems.delete(key);
      one.isWanted = false;
    }
  }

  #setMachine(state: WarningState): void {
    const { logger, metaGossip } = this.#ports;
    const isSame = areSameWarnings(state.active, this.#machine.active);
    this.#machine = state;
    if (isSame) return;
    logger.info("this machine's resource warnings have changed", {
      warnings: this.warnings.map(warningKey).join(", ") || "none",
    });
    metaGossip.setWarnings(this.warnings);
    this.#record.saveInBackground(() => (state.active.length === 0 ? undefined : state.active));
  }

  #measureClock(): readonly Measurement[] {
    const warnings = this.#clockMonitor.warnings() ?? this.warnings.filter(isClockWarning);
    return warnings.map((warning) => ({ warning, level: levels.high }));
  }

  /** Measures each filesystem once, under the name of its first directory. */
  #measureDisks(): readonly Measurement[] {
    const seen = new Set<string | undefined>();
    return directories.flatMap((name) => {
      const usage = this.#usageOf(name);
      if (usage === "missing" || (usage !== undefined && seen.has(usage.id))) return [];
      seen.add(usage?.id);
      return measureFilesystem(name === "." ? {} : { subject: name }, usage);
    });
  }

  #measureVolumes(terms: PromiseTerms): readonly Measurement[] {
    const { promiseTable, imageMountOf } = this.#ports;
    return allVolumeMountsOf(terms.template).flatMap((mount) => {
      const isPlain = !needsMounter(terms.template, mount);
      const isReplicated = !isPlain && isLocalVolume(mount);
      // The owner of a replicated volume reports for all its users, even if the owner only reads.
      if ((mount.from ?? mount.snapshot) !== undefined || (mount.readOnly && !isReplicated)) return [];
      const path = async () =>
        isReplicated ? imageMountOf(terms) : promiseTable.mounts.directory(terms, mount);
      const usage = isPlain ? this.#usageOf("volumes") : this.#usageOf(`${terms.id} ${mount.volume}`, path);
      const about = { subject: mount.volume, ...(isPlain && { isNodeDisk: isPlain }) };
      return usage === "missing" ? [] : measureFilesystem(about, usage);
    });
  }

  #measureContainers(
    { terms, containers }: PromiseEntryView,
    reading: Reading | undefined,
  ): readonly Measurement[] {
    // Work that runs to completion is expected to use its whole limit.
    if (terms.run !== undefined || terms.template.oneOff !== undefined) return [];
    const last = this.#last;
    return containers.flatMap(({ id, name, isInit }) => {
      if (isInit) return [];
      if (last === undefined || reading === undefined) return measureThrottling(name, undefined);
      const [before, after] = [last, reading].map((one) => one.containers.find((each) => each.id === id));
      return measureThrottling(
        name,
        cpuDelaysBetween(before, after, reading.atMs - last.atMs).throttledPercent ?? 0,
      );
    });
  }

  /** Returns the last known usage at once, and refreshes it in the background. */
  #usageOf(key: string, pathOf = async (): Promise<string | undefined> => key): Filesystem["usage"] {
    const { clock, logger, filesystemUsage } = this.#ports;
    const known = this.#filesystems.get(key) ?? { dueAt: -Infinity, isWanted: true };
    this.#filesystems.set(key, known);
    known.isWanted = true;
    if (clock.now() < known.dueAt) return known.usage;
    known.dueAt = Infinity;
    const read = async (): Promise<void> => {
      const path = await pathOf();
      if (path !== undefined) known.usage = (await filesystemUsage(path)) ?? "missing";
    };
    void read()
      .catch((error: unknown) => logger.debug("cannot measure a filesystem", { key, error: String(error) }))
      .finally(() => (known.dueAt = clock.now() + filesystemIntervalMs));
    return known.usage;
  }
}
