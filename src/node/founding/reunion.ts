/**
 * What a node has of a lineage that is not the deployment's any more: its member goes, and what it knows and runs comes to the lineage that
 * holds. Which one that is the guardians' charters say, but where most voters of a cohort have stayed together while others took it
 * for lost and founded the deployment anew, and in R7. Then the steward has its cohort hold.
 *
 * R1  Nothing that was declared is dropped before the steward of the lineage that holds has it in its log.
 * R2  What runs goes on until that steward says whether it is one of its replicas.
 * R3  A steward that was elected over what an earlier life of its node had asks the guardians before it leads.
 * R6  Where they know a newer declaration of its own lineage, most voters were set back to older disks: it is declared again.
 * R7  A cohort does not yield to one that most voters of that have forgotten.
 * R8  Who knew more than most voters remember has their steward begin a new epoch, which is newer than all that anybody knew.
 */
import { branchOf, commonVersion, groupsBefore, isRelated } from "../../core/cohort/lineages/ancestry.ts";
import type { HeldInstance } from "../../core/cohort/lineages/apply-lineages.ts";
import { forgottenOf } from "../../core/cohort/lineages/declared-state.ts";
import { charterWithDeclaration } from "../../core/cohort/charter.ts";
import type { UserChange } from "../../core/cohort/commands.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import {
  compareCharters,
  isDeposedBy,
  isDescendant,
  rankOfCharter,
  type Charter,
} from "../../model/charter.ts";
import { shortId, type DeploymentId, type GroupId, type NodeId } from "../../model/ids.ts";
import { pinsField } from "../../model/pin.ts";
import { deploymentName } from "../../model/spec.ts";
import { imageWords } from "../../model/template.ts";
import { type Clock, pause } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { CohortRef } from "../../model/promise.ts";
import { methods } from "../../wire/calls.ts";
import type { Directory } from "../fleet/directory.ts";
import type { Peers } from "../peers/peers.ts";
import type { Book } from "../promises/book.ts";
import { askForChange } from "../cohorts/ask-for-change.ts";
import type { Group } from "../cohorts/group.ts";
import type { Groups } from "../cohorts/groups.ts";
import { isForgotten, isLed } from "../cohorts/is-led.ts";
import { askSteward } from "../cohorts/steward-route.ts";

export interface ReunionPorts {
  readonly peers: Peers;
  readonly groups: Groups;
  readonly directory: Directory;
  readonly book: Pick<Book, "entries" | "releaseGroup">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly membership: { readonly isSettled: boolean };
  /** The voters of a cohort do not know it any more. */
  readonly forgotten: (charter: Pick<Charter, "deployment" | "group">) => void;
}

const askMs = 1_000;
const lookAgainMs = 500;
/** What holds may have no steward until a machine is repaired. */
const lookAgainMaxMs = 10_000;
const settlePauseMs = 20;
/** So long an elected steward looks for its fleet before it leads what it has. */
const settleMs = 2_000;

export class Reunion {
  readonly #ports: ReunionPorts;
  /** Groups that have yet to yield, and to whom. */
  readonly #yielding = new Map<GroupId, Charter>();
  readonly #timers = new Map<GroupId, () => void>();
  #isClosed = false;

  constructor(ports: ReunionPorts) {
    this.#ports = ports;
  }

  close(): void {
    this.#isClosed = true;
    for (const cancel of this.#timers.values()) cancel();
  }

  /** The guardians have another charter than that of this group, which this node has something of. */
  meet(group: GroupId, holding: Charter): void {
    const known = this.#yielding.get(group);
    const isNewer = known === undefined || compareCharters(holding, known) > 0;
    if (isNewer) this.#yielding.set(group, holding);
    if (known === undefined) void this.#yield(group);
  }

  /** Whether a steward that was elected over what an earlier life of this agent had may lead it. */
  async mayLead(group: Group): Promise<boolean> {
    const { clock, directory, membership, logger } = this.#ports;
    const end = clock.now() + settleMs;
    while (!membership.isSettled && clock.now() < end && group.isSteward) await pause(clock, settlePauseMs);
    try {
      const charter = await directory.charterOf(group.charter.deployment);
      if (charter?.group === group.id) void this.#remind(group, charter);
      if (charter === undefined || !isDescendant(charter, group.id)) return true;
      // What was to hold when its last steward was lost will hold now.
      const newest = group.remains()?.state;
      if (newest !== undefined && holds(newest, charter)) return true;
      this.meet(group.id, charter);
      return false;
    } catch (error) {
      logger.debug("led without a word of the guardians", { group: group.id, error: String(error) });
      return true;
    }
  }

  /** R6 */
  async #remind(group: Group, charter: Charter): Promise<void> {
    const { clock, logger, peers } = this.#ports;
    const change = forgottenOf(group.remains()?.state, charter, peers.self);
    if (change === undefined) return;
    logger.warn("what was declared last had been forgotten: disks were set back; the guardians knew it", {
      deployment: deploymentName(charter),
    });
    const requestId = `remind/${group.id.slice(-12)}/${charter.version}`;
    while (group.isSteward && !this.#isClosed) {
      if (await this.#ask(charter, requestId, change).catch(() => false)) return;
      await pause(clock, lookAgainMs);
    }
  }

  /** R8 */
  async overruled({ deployment, group, voters, epoch }: CohortState): Promise<void> {
    for (let pauseMs = lookAgainMs; pauseMs < lookAgainMaxMs && !this.#isClosed; pauseMs *= 2) {
      const isHeld = await this.#ask(
        { deployment, group, voters },
        `overruled/${epoch}`,
        holdAfter(epoch),
      ).catch(() => false);
      if (isHeld) return;
      await pause(this.#ports.clock, pauseMs);
    }
  }

  /** R8 of who has no member. One that was deposed commits nothing; what is not heard is said again at the next look at leftovers. */
  async outranked(steward: NodeId, { group, epoch }: CohortRef): Promise<void> {
    const request = { group, requestId: `overruled/${epoch}`, change: holdAfter(epoch), isRelayed: true };
    await this.#ports.peers.call(steward, methods.change, request, askMs).catch(() => undefined);
  }

  /** L4, R1 */
  async rejoin(member: Group, holding: Charter): Promise<boolean> {
    member.isYielding = true;
    member.isYielding = await this.#bring(member.id, member, holding).catch(() => false);
    return member.isYielding;
  }

  async #yield(group: GroupId, pauseMs = lookAgainMs): Promise<void> {
    const holding = this.#yielding.get(group);
    if (holding === undefined || this.#isClosed) return;
    const isOver = await this.#settle(group, holding).catch((error: unknown) => {
      this.#ports.logger.debug("a lineage has not yielded yet", { group, error: String(error) });
      return false;
    });
    this.#timers.delete(group);
    if (isOver) this.#yielding.delete(group);
    else if (!this.#isClosed) {
      const { clock } = this.#ports;
      this.#timers.set(
        group,
        clock.at(clock.now() + pauseMs, () => void this.#yield(group, Math.min(2 * pauseMs, lookAgainMaxMs))),
      );
    }
  }

  /** True when nothing of the group is left here to be seen to. */
  async #settle(group: GroupId, holding: Charter): Promise<boolean> {
    const { groups, logger, book } = this.#ports;
    const member = await groups.joined(group);
    if (this.#hasHeld(group, member, holding)) {
      if (member !== undefined) member.isYielding = false;
      return true;
    }
    if (member?.isCurrentSteward === true) {
      if (isDescendant(holding, group)) return this.#hold(member, holding);
      member.isYielding = true;
    }
    // Its steward decides.
    if (await isLed(this.#ports.peers, group, this.#votersOf(group, member))) return false;
    if (holding.deleted || !this.#isRelated(group, member, holding)) {
      book.releaseGroup(group, "the deployment was deleted");
      this.#mourn(member?.state, holding);
    } else if (!(await this.#bring(group, member, holding))) {
      // R7
      if (member?.isYielding !== true || !(await isForgotten(this.#ports.peers, holding))) return false;
      if (await this.#isOvertaken(group, holding)) return false;
      member.isYielding = false;
      return this.#hold(member, holding);
    }
    if (member !== undefined) {
      logger.info("another lineage of the deployment holds", { group, holding: holding.group });
      await groups.drop(group);
    }
    return true;
  }

  /** It may be forgotten because it has yielded itself: then the lineage that it has yielded to is met. */
  async #isOvertaken(group: GroupId, holding: Charter): Promise<boolean> {
    const living = await this.#ports.directory.charterOf(holding.deployment);
    if (living === undefined || living.group === group) return false;
    if (!isDeposedBy(living, rankOfCharter(holding))) return false;
    this.meet(group, living);
    return true;
  }

  /** What was declared here since has no history to stand in any more. */
  #mourn(state: CohortState | undefined, holding: Charter): void {
    if (state?.status !== "active") return;
    const { group, ancestry } = holding;
    const common = commonVersion(branchOf(state), {
      ...{ group, specVersion: Infinity },
      line: ancestry?.line ?? [],
    });
    if (state.specVersion <= common) return;
    const { replicas, template } = state.spec;
    this.#ports.logger.warn(
      "a deployment was deleted where this cohort was not heard, and declared here since",
      {
        deployment: deploymentName(state.spec),
        ...{ replicas, images: imageWords(template) },
        next: "whoever wants it applies it again",
      },
    );
  }

  /** Meanwhile this one holds against the other: its epoch has risen. */
  #hasHeld(group: GroupId, member: Group | undefined, holding: Charter): boolean {
    const state = member?.state;
    if (state !== undefined) return holds(state, holding);
    const held = this.#ports.book.entries().filter(({ terms }) => terms.group === group);
    return !holding.deleted && held.some(({ cohort }) => !isDeposedBy(holding, cohort));
  }

  #isRelated(group: GroupId, member: Group | undefined, holding: Charter): boolean {
    const own = this.#ports.book.entries().find(({ terms }) => terms.group === group)?.cohort;
    const relations = member?.state?.relations;
    const ancestry = relations ?? (own?.first === undefined ? undefined : { first: own.first, line: [] });
    const before = [...groupsBefore(relations), ...(own?.groupsBefore ?? [])];
    return isRelated({ group, ...(ancestry === undefined ? {} : { ancestry }) }, before, holding);
  }

  #votersOf(group: GroupId, member: Group | undefined): readonly NodeId[] {
    if (member !== undefined) return member.status().voters;
    return this.#ports.book.entries().find(({ terms }) => terms.group === group)?.cohort.voters ?? [];
  }

  /** R1, R2 */
  async #bring(group: GroupId, member: Group | undefined, holding: Charter): Promise<boolean> {
    const { peers, clock } = this.#ports;
    // With what is about to be committed: its user may hear so yet.
    const newest = (): CohortState | undefined => member?.remains()?.state ?? member?.state;
    const state = newest();
    const held = heldOf(this.#ports.book, holding.deployment, group);
    if (state === undefined && held.length === 0) return true;
    const from = state === undefined ? { group, specVersion: 0, line: [] } : branchOf(state);
    const change: UserChange = {
      ...{ kind: "met", node: peers.self, from, held },
      ...(state === undefined
        ? {}
        : {
            declared: {
              spec: state.spec,
              templateHash: state.templateHash,
              ...pinsField(state.pins.get(state.templateHash)),
              isDeleted: state.status !== "active",
            },
          }),
    };
    const requestId = `met/${shortId(peers.self)}/${group.slice(-12)}/${Math.floor(clock.now())}`;
    if (!(await this.#ask(holding, requestId, change))) return false;
    // Meanwhile it may have been led, and have taken a change.
    const now = newest();
    return now === undefined || branchOf(now).specVersion === from.specVersion;
  }

  /** A deletion is all that was declared elsewhere, or something was declared here as well. */
  async #hold(member: Group, holding: Charter): Promise<boolean> {
    const { logger } = this.#ports;
    if (holding.deleted && member.state?.status !== "active") return true;
    const specVersion = member.state?.specVersion ?? 0;
    const common = holding.ancestry?.line.find((one) => one.group === member.id)?.specVersion ?? 0;
    const isDeletedThere = holding.deleted && specVersion <= common;
    logger.info(isDeletedThere ? "deleted where this cohort was not heard" : "this lineage holds", {
      deployment: deploymentName(member.charter),
      other: holding.group,
    });
    // The other one may rank higher with a smaller epoch.
    const epoch = Math.max(holding.epoch, member.state?.epoch ?? 0);
    const change: UserChange = isDeletedThere ? { kind: "delete" } : holdAfter(epoch);
    const requestId = `hold/${member.id.slice(-12)}/${holding.group.slice(-12)}/${holding.epoch}`;
    const outcome = await member.change(requestId, change);
    return outcome.ok;
  }

  async #ask(
    charter: Pick<Charter, "deployment" | "group" | "voters">,
    requestId: string,
    change: UserChange,
  ): Promise<boolean> {
    const { peers, clock } = this.#ports;
    const request = { group: charter.group, requestId, change };
    const answer = await askSteward(this.#ports, charter, clock.now() + askMs, (node, timeoutMs) =>
      askForChange(peers, node, request, timeoutMs),
    );
    if (!answer.ok && answer.error.isStale) this.#ports.forgotten(charter);
    return answer.ok && answer.value.ok;
  }
}

/** A cohort with this state is the living one. */
function holds(state: CohortState, other: Charter): boolean {
  return compareCharters(charterWithDeclaration(state), other) > 0;
}

function holdAfter(epoch: number): UserChange {
  return { kind: "hold", epoch: epoch + 1 };
}

/** What runs here for a lineage of the deployment, as another one can take it over. */
export function heldOf(
  book: Pick<Book, "entries">,
  deployment: DeploymentId,
  group?: GroupId,
): readonly HeldInstance[] {
  return book
    .entries()
    .filter(({ terms, desired }) => terms.deployment === deployment && desired === "running")
    .filter(({ terms }) => group === undefined || terms.group === group)
    .map(({ terms, report }) => ({ replica: terms.replica, templateHash: terms.templateHash, report }));
}
