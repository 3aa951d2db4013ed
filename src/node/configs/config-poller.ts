/**
 * Polling for new config versions. A deployment's leader polls the store after its election, after each
 * update of the deployment, and every ten minutes. A config version whose delivery failed is therefore still
 * rolled out, and a version that the store has lost in a merge or a recovery is replaced.
 */
import { embeddedConfigOf, isNewerVersion, isSameContent } from "../../model/storage/config.ts";
import type { EmbeddedConfig } from "../../model/storage/sources.ts";
import type { GroupId } from "../../model/ids.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { internalRequestId } from "../../core/cohort/lineages/inherited-requests.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import { embeddedConfigFrom, type ConfigRepository } from "./config-repository.ts";
import { backoffMs } from "../../model/backoff.ts";

export interface ConfigPollerPorts {
  readonly repository: ConfigRepository;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly cohortMembers: { get(id: GroupId): CohortMember | undefined };
}

export const configPollIntervalMs = 10 * 60_000;
/**
 * Initial backoff after a failed poll, doubled each time. It is short because, after a power failure, the
 * store may elect its leader slightly later than the deployment does.
 */
const retryMs = 2_000;
/** After a merge, the first interval between polls, doubled each time. The store may merge later than the deployment. */
const afterMergeMs = 15_000;

interface Watched {
  readonly occasion: string;
  intervalMs: number;
  cancel: () => void;
}

export class ConfigPoller {
  readonly #ports: ConfigPollerPorts;
  readonly #watched = new Map<GroupId, Watched>();
  #isClosed = false;

  constructor(ports: ConfigPollerPorts) {
    this.#ports = ports;
  }

  stepped(member: CohortMember): void {
    const occasion = this.#isClosed ? undefined : pollKeyOf(member);
    const known = this.#watched.get(member.id);
    if (known?.occasion === occasion) return;
    known?.cancel();
    this.#watched.delete(member.id);
    if (occasion === undefined) return;
    const hasMerged = (member.state?.relations?.met.length ?? 0) > 0;
    const watched = {
      occasion,
      intervalMs: hasMerged ? afterMergeMs : configPollIntervalMs,
      cancel: () => {},
    };
    this.#watched.set(member.id, watched);
    this.#schedulePoll(0, member.id, watched, 0);
  }

  close(): void {
    this.#isClosed = true;
    for (const { cancel } of this.#watched.values()) cancel();
    this.#watched.clear();
  }

  #schedulePoll(delayMs: number, id: GroupId, watched: Watched, failures: number): void {
    const { clock, cohortMembers, logger } = this.#ports;
    const poll = async (): Promise<void> => {
      const member = cohortMembers.get(id);
      if (member === undefined) return void this.#watched.delete(id);
      const failure = await this.#poll(member).catch(String);
      if (this.#watched.get(id) !== watched) return;
      if (failure === undefined) {
        const { intervalMs } = watched;
        watched.intervalMs = Math.min(2 * intervalMs, configPollIntervalMs);
        return this.#schedulePoll(intervalMs, id, watched, 0);
      }
      logger.debug("failed to poll configs", { group: id, error: failure });
      this.#schedulePoll(backoffMs(retryMs, configPollIntervalMs, failures), id, watched, failures + 1);
    };
    watched.cancel = clock.at(clock.now() + delayMs, () => void poll());
  }

  /** Polls the store once and proposes its versions where they differ. Returns an error message on failure. */
  async #poll(member: CohortMember): Promise<string | undefined> {
    if (member.state === undefined) return undefined;
    const { spec, index } = member.state;
    const names = (spec.template.configs ?? []).map(({ name }) => name);
    const newest = await this.#ports.repository.newest(spec.namespace, names, false);
    if (!newest.ok) return newest.error.message;
    const configs = newest.value.map(embeddedConfigFrom).flatMap((stored) => {
      const held = embeddedConfigOf(spec.template.configs, stored.name);
      return (held && replacementOf(held, stored)) ?? [];
    });
    if (configs.length === 0) return undefined;
    const requestId = internalRequestId(
      sha256Hex(`look ${index} ${configs.map(({ setMs }) => setMs).join()}`),
    );
    const response = await member.change(requestId, { kind: "configs", copies: configs }, undefined);
    return response.ok ? undefined : response.error.message;
  }
}

/**
 * Returns the store's version if the deployment needs it. `held` must be from before the read of the store, so a
 * later `held` is a version that the store has lost. Logs accept only a later time, so the replacement gets one.
 */
function replacementOf(held: EmbeddedConfig, stored: EmbeddedConfig): EmbeddedConfig | undefined {
  if (isNewerVersion(held, stored)) return stored;
  const isHeld = held.version === stored.version && isSameContent(held, stored);
  if (isHeld || held.declined?.version === stored.version) return undefined;
  return { ...stored, setMs: Math.max(held.setMs, held.declined?.setMs ?? 0) + 1 };
}

/** Returns a key that changes whenever the group should poll again, or undefined if it need not poll. */
function pollKeyOf({ state, isLeader }: CohortMember): string | undefined {
  if (state?.status !== "active" || !isLeader) return undefined;
  const { configs } = state.spec.template;
  if (configs === undefined || workloadOf(state.spec).kind === "one-off") return undefined;
  // Poll again after a merge of lineages, because the other lineage may have received a config version that
  // this one missed.
  const met = state.relations?.met.map(({ group }) => group) ?? [];
  return [state.stewardTerm, state.templateHash, ...met].join(" ");
}
