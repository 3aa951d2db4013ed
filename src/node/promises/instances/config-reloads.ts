/**
 * Reloads configs in running containers: writes new config versions into the containers' files, and sends
 * each container its reload signal. An `EmbeddedConfig` is the content of one version of a config.
 *
 * The promise table records a config version only after all signals have been sent. If the agent dies before
 * that, it sends the signals again after its restart, so no signal is missed. An own config has no version and
 * may be reverted meanwhile, so the promise table also records its name before its file is written.
 */
import { ownerOf } from "../../../core/supervisor/containers/container-ids.ts";
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import type { Instant } from "../../../core/machine.ts";
import {
  embeddedConfigOf,
  isSameCopy,
  newerConfigsFor,
  noSignal,
  otherConfigsFor,
  reloadedConfigs,
  withEmbeddedConfigs,
} from "../../../model/storage/config.ts";
import { signalNumberOf } from "../../../model/container/signal.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { CohortRef, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import { isAsleepOrWaking } from "../../../model/deployment/sleep.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { ContainerRuntime } from "../../../ports/container-runtime.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import { resolveFile } from "../spec/config-files.ts";
import {
  changedOwnConfigs,
  reloadedOwnConfigs,
  withOwnConfigs,
  changesOwnConfigs,
} from "../../../model/storage/own-config.ts";
import { isOutdated } from "../../../core/supervisor/promises/promise-table.ts";
import type { EmbeddedConfig, OwnConfig } from "../../../model/storage/sources.ts";
import { withCurrentSets, type SetValues } from "../../../model/storage/config-set.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";

/** A container without probes is assumed to have installed its signal handlers after this time. */
const unprobedStartMs = 10_000;
/** A container that was signalled while not ready is signalled again once it is ready, or after this time. */
const unreadyMsMax = 5 * 60_000;

interface Contents extends SetValues {
  readonly copies: readonly EmbeddedConfig[];
  readonly ownConfigs: readonly OwnConfig[];
}

/** The reload state of one container's current run. */
interface Run {
  readonly id: string;
  readonly startedAt: Instant;
  /** The config versions that have been written to the container's files. */
  readonly taken: readonly EmbeddedConfig[];
  readonly takenOwn: readonly OwnConfig[];
  /** The signals that still have to be sent or repeated. */
  readonly signals: ReadonlySet<string>;
  /** The time at which `signals` were first sent. */
  readonly signalledAt: Instant | undefined;
}

interface Replica {
  /**
   * Config versions that are newer than the versions in the promise table. A container that restarts also
   * gets these newer versions.
   */
  copies: readonly EmbeddedConfig[];
  /** The own configs that the leader sent last, until the promise table has them. */
  ownConfigs: readonly OwnConfig[];
  /** The log position of that message. Own configs have no version by which to order them. */
  sentAt?: CohortRef;
  /** By container name. */
  readonly runs: Map<string, Run>;
}

export interface ReloadsPorts {
  readonly clock: Clock;
  readonly runtime: ContainerRuntime;
  readonly seal: FileSeal;
  readonly logger: Logger;
  readonly entries: () => readonly PromiseEntryView[];
  /** Resolves when the promise table has processed all earlier inputs. */
  readonly processed: () => Promise<void>;
  readonly keepAwake: (promise: PromiseId) => Promise<() => void>;
  readonly refreshSets: (terms: PromiseTerms) => Promise<void>;
  /** Stores the config versions in the promise table, and resolves once they are durable. */
  readonly keep: (
    promise: PromiseId,
    contents: Contents & Pick<PromiseEntryView, "reloading"> & { readonly sets?: SetValues },
  ) => Promise<void>;
}

export class Reloads {
  readonly #ports: ReloadsPorts;
  readonly #replicas = new Map<PromiseId, Replica>();
  /**
   * The tail of a queue that serialises the work. An older config version thus never overwrites a newer one,
   * and no container starts between a file write and the update of the promise table.
   */
  #last: Promise<unknown> = Promise.resolve();

  constructor(ports: ReloadsPorts) {
    this.#ports = ports;
  }

  /**
   * Applies new config versions to the local replicas of a cohort. Resolves to false if a container still
   * needs a file update or a signal, in which case the leader sends the config versions again.
   */
  take(cohort: CohortRef, offered: Contents): Promise<boolean> {
    return this.#serialized(async () => {
      // The same message may transfer promises from other lineages, and that input is still queued.
      if (cohort.groupsBefore !== undefined) await this.#ports.processed();
      let isDone = true;
      for (const view of this.#ports.entries().filter((one) => one.terms.group === cohort.group)) {
        const isReloaded = await this.#update(view, cohort, offered).catch((error: unknown) => {
          this.#ports.logger.warn("failed to reload a config file", {
            promise: view.terms.id,
            error: String(error),
          });
          return false;
        });
        isDone &&= isReloaded;
      }
      return isDone;
    });
  }

  /**
   * Writes the latest config files and then calls `start`, because a newer config version may have arrived
   * while the container was being created.
   */
  starting<T>(
    terms: PromiseTerms,
    run: { id: string; template: ContainerTemplate },
    start: () => Promise<T>,
  ): Promise<T> {
    if (run.template.files.every(({ reload }) => reload === undefined)) return start();
    return this.#serialized(async () => {
      const { template } = this.#ports.entries().find((one) => one.terms.id === terms.id)?.terms ?? terms;
      const { copies: configs, ownConfigs, runs } = this.#replicaOf(terms.id);
      const taken = reloadedConfigs(withEmbeddedConfigs(template, configs));
      const takenOwn = reloadedOwnConfigs(withOwnConfigs(template, ownConfigs));
      await this.#write(run.id, run.template, { copies: taken, ownConfigs: takenOwn });
      const startedAt = this.#ports.clock.now();
      runs.set(run.template.name, {
        id: run.id,
        startedAt,
        taken,
        takenOwn,
        signals: new Set(),
        signalledAt: undefined,
      });
      return start();
    });
  }

  #serialized<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => undefined);
    return result;
  }

  /**
   * Stores a replica's config sets and logins, and then updates its files. The directories are checked each time,
   * because the previous agent may have died between the two steps.
   */
  async #update(view: PromiseEntryView, cohort: CohortRef, sets: Contents): Promise<boolean> {
    const { keep, refreshSets } = this.#ports;
    const { id, template: held } = view.terms;
    const template = withCurrentSets(held, sets);
    if (changesOwnConfigs(held, template)) {
      if (isBefore(cohort, this.#replicaOf(id).sentAt ?? view.cohort)) return false;
      await keep(id, { copies: [], ownConfigs: [], sets, ...omitUndefined({ reloading: view.reloading }) });
    }
    const isDone = await this.#reload({ ...view, terms: { ...view.terms, template } }, cohort, sets);
    const terms = template.configSets && this.#ports.entries().find((one) => one.terms.id === id)?.terms;
    if (terms !== undefined) await refreshSets(terms);
    return isDone;
  }

  /**
   * Updates and signals one replica. Returns whether all its containers have the new config versions and need
   * no further signal.
   */
  async #reload(view: PromiseEntryView, cohort: CohortRef, offered: Contents): Promise<boolean> {
    const { runtime, keep } = this.#ports;
    const { id: promise, template } = view.terms;
    const replica = this.#replicaOf(promise);
    const isStale = isBefore(cohort, replica.sentAt ?? view.cohort);
    // After a merge, the leader's version can be older than a discarded one that the replica has.
    const select = isStale ? newerConfigsFor : otherConfigsFor;
    const newer = select(withEmbeddedConfigs(template, replica.copies), offered.copies);
    const news = otherConfigsFor(
      template,
      reloadedConfigs(withEmbeddedConfigs(withEmbeddedConfigs(template, replica.copies), newer)),
    );
    replica.copies = news;
    const current = withOwnConfigs(template, replica.ownConfigs);
    if (!isStale) replica.sentAt = cohort;
    const changed = changedOwnConfigs(current, offered.ownConfigs).map(({ name }) => name);
    const reloading = [...new Set([...(view.reloading ?? []), ...changed])];
    if (reloading.length > 0) {
      if (isStale) return false;
      if (reloading.length !== view.reloading?.length)
        await keep(promise, { copies: [], ownConfigs: [], reloading });
      replica.ownConfigs = reloadedOwnConfigs(withOwnConfigs(current, offered.ownConfigs));
    }
    if (news.length + replica.ownConfigs.length === 0) return true;
    let isDone = true;
    for (const { id, labels, phase } of await runtime.list()) {
      const owner = ownerOf(labels);
      if (owner?.promise !== promise || phase !== "running") continue;
      const container = [...template.initContainers, ...template.containers].find(
        ({ name }) => name === owner.container,
      );
      if (container !== undefined && !(await this.#reloadContainer(view, id, container))) isDone = false;
    }
    if (!isDone) return false;
    await keep(promise, { copies: news, ownConfigs: replica.ownConfigs });
    replica.ownConfigs = [];
    return true;
  }

  /**
   * Updates one container's files and signals the container. Returns true if no further signal is needed.
   *
   * A starting process may have read the old file but have no signal handler yet. The signal is therefore
   * delayed until the startup probe has passed. If the container is not known to be up when it is signalled,
   * the signal is repeated once later.
   */
  async #reloadContainer(view: PromiseEntryView, id: string, container: ContainerTemplate): Promise<boolean> {
    const { runtime, clock, logger, keepAwake } = this.#ports;
    const { copies: configs, ownConfigs, runs } = this.#replicaOf(view.terms.id);
    const run = runs.get(container.name)?.id === id ? runs.get(container.name) : undefined;
    const { startedAt = -Infinity, taken = [], signals = new Set<string>() } = run ?? {};
    const fresh = configs.filter((config) => !isSameCopy(embeddedConfigOf(taken, config.name), config));
    const inFiles = withOwnConfigs(view.terms.template, run?.takenOwn);
    // The previous agent may have written any content to these files.
    const interrupted =
      run === undefined ? ownConfigs.filter(({ name }) => view.reloading?.includes(name) === true) : [];
    const written = await this.#write(id, container, {
      copies: fresh,
      ownConfigs: [...changedOwnConfigs(inFiles, ownConfigs), ...interrupted],
    });
    const next: Run = {
      id,
      startedAt,
      taken: configs,
      takenOwn: ownConfigs,
      signals: signals.union(written),
      signalledAt: written.size > 0 ? undefined : run?.signalledAt,
    };
    runs.set(container.name, next);
    if (next.signals.size === 0) return true;
    if (view.containers.some(({ name, isStartingUp }) => name === container.name && isStartingUp === true))
      return false;
    const now = clock.now();
    const isProbed = (container.probes.startup ?? container.probes.readiness) !== undefined;
    // A stopped replica is reported as ready throughout its wake, while its processes are still starting.
    const isWaking = view.cohort.sleep?.mode === "stop" && isAsleepOrWaking(view.report);
    const isReady =
      !isWaking && view.report.containers.some(({ name, ready }) => name === container.name && ready);
    const isUp = isReady
      ? isProbed || now >= startedAt + unprobedStartMs
      : now >= (next.signalledAt ?? now) + unreadyMsMax;
    if (!isUp && next.signalledAt !== undefined) return false;
    // A frozen process would handle the signal only at its next wake, while it already serves a request.
    if (view.cohort.sleep?.mode === "freeze") void keepAwake(view.terms.id).then((release) => release());
    for (const signal of next.signals) {
      await runtime.signal(id, signalNumberOf(signal) ?? Number(signal));
      logger.info("reloaded", { promise: view.terms.id, container: container.name, signal });
    }
    runs.set(container.name, isUp ? { ...next, signals: new Set() } : { ...next, signalledAt: now });
    return isUp;
  }

  /**
   * Returns the replica's reload state, creating it if necessary. Also prunes the state of removed replicas.
   */
  #replicaOf(promise: PromiseId): Replica {
    const known = this.#replicas.get(promise);
    if (known !== undefined) return known;
    const held = new Set(this.#ports.entries().map(({ terms }) => terms.id));
    for (const id of this.#replicas.keys()) if (!held.has(id)) this.#replicas.delete(id);
    const replica: Replica = { copies: [], ownConfigs: [], runs: new Map() };
    this.#replicas.set(promise, replica);
    return replica;
  }

  /** Rewrites the container's config files, and returns the set of their reload signals. */
  async #write(
    id: string,
    { files }: ContainerTemplate,
    { copies: configs, ownConfigs }: Contents,
  ): Promise<ReadonlySet<string>> {
    const { runtime, seal } = this.#ports;
    const signals = new Set<string>();
    const names = new Set([...configs, ...ownConfigs].map(({ name }) => name));
    for (const [index, file] of files.entries()) {
      if (file.from === undefined || file.reload === undefined || !names.has(file.from)) continue;
      await runtime.rewrite(id, index, resolveFile(file, { configs, ownConfigs }, seal));
      if (file.reload !== noSignal) signals.add(file.reload);
    }
    return signals;
  }
}

function isBefore(cohort: CohortRef, known: CohortRef): boolean {
  if (cohort.group !== known.group) return false;
  return cohort.epoch === known.epoch ? isOutdated(cohort, known) : cohort.epoch < known.epoch;
}
