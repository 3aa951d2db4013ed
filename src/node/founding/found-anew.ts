/**
 * Founds a deployment anew when most voters of its cohort are dead: from the newest that any living node has of it, or else from what its
 * guardians know to be declared. When that is due `MajorityWatch` says; who may not is here.
 *
 * A5  A node whose own link is down, or whose gateway is silent, founds nothing: it may be the one that is lost.
 * A6  Every living node that is asked has answered. Who forgot what it had acknowledged has nothing to say.
 * A8  What may run only once is not founded anew, unless a person says so: a machine that is taken for dead may run it.
 */
import { applyCommand } from "../../core/cohort/apply.ts";
import { fleetOf, type KnownFleet } from "../../core/cohort/fleet.ts";
import { declaredState, forgottenOf } from "../../core/cohort/lineages/declared-state.ts";
import type { Members } from "../../core/cohort/messages.ts";
import { reportAsLogged } from "../../core/cohort/report-desk.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import {
  majorityDefaults,
  MajorityWatch,
  type FoundAnewEffect,
  type MajorityInput,
  type WatchedCohort,
} from "../../core/founding/majority-watch.ts";
import { charterWithDeclaration } from "../../core/cohort/charter.ts";
import { lostVoters } from "../../core/founding/lost-voters.ts";
import { advise } from "../../model/advice-words.ts";
import { defined } from "../../model/assert.ts";
import { compareCharters, type Charter } from "../../model/charter.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import { refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problem.ts";
import type { WriteAnswer } from "../node-api.ts";
import { deploymentName } from "../../model/spec.ts";
import { methods, type RemainsAnswer } from "../../wire/calls.ts";
import type { Transport } from "../../ports/transport.ts";
import type { MachineNetwork } from "../network/network.ts";
import { isLed } from "../cohorts/is-led.ts";
import { found, type FoundingPorts } from "./founding.ts";
import { stateIn } from "../cohorts/log-form.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views.ts";

export interface FoundAnewPorts extends FoundingPorts {
  readonly view: FleetView;
  readonly machineNetwork: Pick<MachineNetwork, "isLinked" | "askGateways">;
  readonly transport: Pick<Transport, "addresses">;
}

/** With more nodes those are asked that the charter and the promises name. */
const askedMax = 256;
const askMs = 1_500;

interface Left {
  readonly state: CohortState;
  readonly source: string;
  readonly voters: readonly NodeId[];
  /** A9 */
  readonly lost: readonly NodeId[];
  /** Some of these are alive. */
  readonly hasForgotten: boolean;
}

export class FoundAnew {
  readonly #ports: FoundAnewPorts;
  readonly #watch: MajorityWatch;
  /** Cohorts of which the log says already why they wait: they are tried every few seconds. */
  readonly #told = new Set<GroupId>();
  #cancel: (() => void) | undefined;
  #isClosed = false;
  #isLinked = true;

  constructor(ports: FoundAnewPorts, { waitMs }: { readonly waitMs: number }) {
    this.#ports = ports;
    const options = { ...majorityDefaults, waitMs };
    this.#watch = new MajorityWatch(ports.peers.self, options, ports.clock.now());
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel?.();
  }

  fleetChanged({ alive, dead }: Members): void {
    const living = alive.map(({ id }) => id);
    const lost = dead.map(({ id }) => id);
    const cohorts = lost.length === 0 ? [] : this.#cohorts(new Set(living), new Set(lost));
    for (const told of this.#told) if (!cohorts.some(({ group }) => group === told)) this.#told.delete(told);
    this.#feed({ kind: "fleet", alive: living, dead: lost, cohorts });
  }

  #feed(input: MajorityInput): void {
    const { clock } = this.#ports;
    if (this.#isClosed) return;
    for (const effect of this.#watch.step(input, clock.now()))
      void this.try(effect).finally(() => this.#feed({ kind: "tried", group: effect.group }));
    this.#cancel?.();
    const deadline = this.#watch.deadline();
    // So that it is known before each attempt whether this machine is the one that is cut off.
    if (deadline !== undefined && input.kind !== "timeout") this.#ports.machineNetwork.askGateways();
    this.#cancel =
      deadline === undefined ? undefined : clock.at(deadline, () => this.#feed({ kind: "timeout" }));
  }

  /** Those of which this node has something, and some voter is dead. */
  #cohorts(living: ReadonlySet<NodeId>, lost: ReadonlySet<NodeId>): readonly WatchedCohort[] {
    const { groups, directory } = this.#ports;
    const cohorts = new Map<GroupId, WatchedCohort>();
    for (const group of groups.all()) {
      const { voters, learners } = group.status();
      if (group.state?.status !== "active" || !voters.some((node) => lost.has(node))) continue;
      const heirs = [...voters.toSorted(), ...learners.toSorted()].filter((node) => living.has(node));
      const { deployment } = group.charter;
      cohorts.set(group.id, { deployment, group: group.id, voters, heirs, isMember: true });
    }
    for (const charter of directory.guarded()) {
      const { group, deployment, voters, deleted } = charter;
      if (deleted || cohorts.has(group) || !voters.some((node) => lost.has(node))) continue;
      const heirs = directory.guardiansOf(deployment).filter((node) => !voters.includes(node));
      cohorts.set(group, { deployment, group, voters, heirs, isMember: false });
    }
    return [...cohorts.values()];
  }

  /** Never rejects. `isAsked`: nobody leads it, though most voters may be alive. */
  async try(
    { deployment, group }: Pick<FoundAnewEffect, "deployment" | "group">,
    isAsked = false,
  ): Promise<void> {
    const { directory, groups, logger, machineNetwork, transport, peers } = this.#ports;
    const own = transport.addresses().map((address) => address.replace(/:\d+$/, "").replace(/^\[|\]$/g, ""));
    // A5
    const wasLinked = this.#isLinked;
    this.#isLinked = machineNetwork.isLinked(own);
    if (wasLinked && !this.#isLinked)
      logger.warn("nothing is founded anew here while this machine's link is down or its gateway is silent");
    if (!this.#isLinked) return;
    try {
      const charter = (await directory.charterOf(deployment)) ?? groups.get(group)?.charter;
      // Somebody was first, or it is deleted.
      if (charter === undefined || charter.deleted || charter.group !== group) return;
      const left = await this.#left(charter);
      // Meanwhile they may be back.
      if (left === undefined || left.lost.length < left.voters.length / 2) return;
      // A9, and A2: without one that has forgotten, all are waited for.
      if (isAsked && (!left.hasForgotten || (await isLed(peers, group, left.voters)))) return;
      const name = deploymentName(charter);
      // A8
      if (left.state.spec.guarantee === "exclusive") {
        if (this.#isNews(group))
          logger.warn("what may run only once waits for most of the machines that lead it", {
            deployment: name,
          });
        return;
      }
      const outcome = await this.#found(charter, left);
      if (!outcome.ok)
        logger.warn("not founded anew yet", { deployment: name, reason: outcome.error.message });
    } catch (error) {
      logger.warn("not founded anew yet", { group, error: String(error) });
    }
  }

  #isNews(group: GroupId): boolean {
    const isNews = !this.#told.has(group);
    this.#told.add(group);
    return isNews;
  }

  /** Because a person asks for it, who may know that the machines which are lost run nothing. */
  async byWord(charter: Charter, mayRunTwice: boolean): Promise<Outcome<WriteAnswer, Problem>> {
    const { peers } = this.#ports;
    const { group, voters } = charter;
    const name = deploymentName(charter);
    if (await isLed(peers, group, voters))
      return refused({
        code: "conflict",
        message: `${name} is led by a majority of its voters: nothing is to be recovered`,
      });
    const left = await this.#left(charter);
    if (left === undefined)
      return refused({
        code: "unreachable",
        message: `not every machine that is up has said what it knows of ${name}`,
        next: "run the command again",
      });
    if (left.state.spec.guarantee === "exclusive" && !mayRunTwice)
      return refused({
        code: "conflict",
        message: `${name} is exclusive, and may run where nobody sees it: ${this.#lost(charter).join(", ")}`,
        ...advise`make sure that these machines are off, then: ${{ kind: "recover-exclusive", deployment: name }}`,
      });
    return this.#found(charter, left);
  }

  async #found(charter: Charter, left: Left): Promise<Outcome<WriteAnswer, Problem>> {
    const { state, source } = left;
    const { spec, templateHash, epoch, deployment } = state;
    const cause = `${this.#lostWords(charter, left)}; ${source}`;
    const outcome = await found(this.#ports, {
      ...{ deployment, spec, templateHash, epoch: epoch + 1, volunteers: undefined },
      ...{ requestId: "anew", mayWait: true, hasBegun: true, isOpen: true },
      left: { state, cause },
    });
    if (outcome.ok) this.#ports.logger.info("founded anew", { deployment: deploymentName(charter), cause });
    return outcome;
  }

  /** The newest that is left; undefined when somebody has yet to say, or nobody has anything. A6 */
  async #left(charter: Charter): Promise<Left | undefined> {
    const { peers, fleet, logger, view } = this.#ports;
    const { deployment, group } = charter;
    const asked = fleet().alive.slice(0, askedMax);
    const calls = peers.callEach(
      asked.map(({ id }) => id),
      methods.remains,
      { deployment },
      askMs,
    );
    const answers = new Map<NodeId, RemainsAnswer>();
    const heard = asked.map(async ({ id, name }, at) => {
      const answer = await defined(calls[at], "a call for each machine").catch((error: unknown) => {
        logger.info("a machine has yet to say what it knows of a deployment", {
          node: name,
          error: String(error),
        });
        return undefined;
      });
      if (answer !== undefined) answers.set(id, answer);
    });
    await Promise.all(heard);
    if (answers.size < asked.length) return undefined;
    const known = [...answers].flatMap(([node, { newest }]) =>
      newest?.group === group ? [{ ...newest, node }] : [],
    );
    const [best] = known.toSorted((a, b) => b.term - a.term || b.index - a.index);
    const found: Pick<Left, "state" | "source"> | undefined =
      best === undefined
        ? declaredLeft(charter)
        : {
            state: withDeclared(stateIn(best.state), charter, best.node),
            source: `${nodeNameOf(view, best.node)} knew it up to entry ${best.index}`,
          };
    if (found === undefined) {
      if (this.#isNews(group))
        logger.error("a deployment has lost all machines that knew what was declared", {
          deployment: deploymentName(charter),
        });
      return undefined;
    }
    // Who left the cohort, or was behind, does not know who votes since.
    const isOlder =
      best === undefined || compareCharters(charterWithDeclaration(stateIn(best.state)), charter) < 0;
    const voters = isOlder ? charter.voters : found.state.voters;
    const isSuspect = (node: NodeId): boolean => fleet().suspect.some(({ id }) => id === node);
    const logOf = ([node, { newest }]: readonly [NodeId, RemainsAnswer]) =>
      [node, newest?.group === group ? { decided: 0, ...newest } : undefined] as const;
    const lost = lostVoters(voters, new Map([...answers].map(logOf)), isSuspect);
    const hasForgotten = lost.some((node) => answers.has(node));
    return { ...found, voters, lost, hasForgotten, state: withHeld(found.state, answers, fleetOf(fleet())) };
  }

  #lost({ voters }: Charter): readonly string[] {
    const { alive, suspect } = this.#ports.fleet();
    const here = new Set([...alive, ...suspect].map(({ id }) => id));
    return voters.filter((node) => !here.has(node)).map((node) => nodeNameOf(this.#ports.view, node));
  }

  #lostWords(charter: Charter, { lost, voters }: Left): string {
    const dead = this.#lost(charter);
    const names = lost.map((node) => nodeNameOf(this.#ports.view, node));
    const forgetful = names.filter((name) => !dead.includes(name));
    const parts = [
      ...(dead.length === 0 ? [] : [`${dead.join(", ")} ${dead.length === 1 ? "is" : "are"} lost`]),
      ...(forgetful.length === 0
        ? []
        : [`${forgetful.join(", ")} ${forgetful.length === 1 ? "has" : "have"} forgotten it`]),
    ];
    return `founded anew: ${parts.join(" and ")}, ${lost.length} of its ${voters.length} voters`;
  }
}

function declaredLeft(charter: Charter): Pick<Left, "state" | "source"> | undefined {
  const state = declaredState(charter);
  return state === undefined ? undefined : { state, source: "its guardians knew what was declared" };
}

/** With what the guardians know to have been declared since. */
function withDeclared(state: CohortState, charter: Charter, node: NodeId): CohortState {
  const change = forgottenOf(state, charter, node);
  if (change === undefined) return state;
  const stamp = { atMs: state.declaredMs, actor: node, proposal: 0, requestId: "declared" } as const;
  return applyCommand(state, { ...change, ...stamp }, state.index + 1).state;
}

/** What runs on living nodes goes on there. */
function withHeld(
  state: CohortState,
  answers: ReadonlyMap<NodeId, RemainsAnswer>,
  fleet: KnownFleet,
): CohortState {
  let next = state;
  for (const [node, answer] of answers) {
    const held = answer.held.map((one) => ({ ...one, report: reportAsLogged({ state, fleet }, one.report) }));
    const from = { group: state.group, specVersion: 0, line: [] };
    const stamp = { atMs: state.declaredMs, actor: node, proposal: 0, requestId: `held/${node}` } as const;
    if (held.length > 0)
      next = applyCommand(next, { kind: "met", node, from, held, ...stamp }, next.index + 1).state;
  }
  return next;
}
