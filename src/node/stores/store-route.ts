/** From whichever node was asked to a store's cohort: to its steward, to a member where that will do, or to founding it. */
import type { WriteOptions } from "../../api/writes.ts";
import { charterWithDeclaration } from "../../core/cohort/charter.ts";
import type { StoreChange, StoreState } from "../../core/cohort/store/state.ts";
import { changeStore } from "../../core/cohort/store/change.ts";
import { emptyStore } from "../../core/cohort/store/state.ts";
import { compareCharters, type Charter } from "../../model/charter.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { givenUpProblem, type Problem } from "../../model/problem.ts";
import type { DeploymentSpec } from "../../model/spec.ts";
import {
  cohortKeyOf,
  isStore,
  storeKeyOf,
  storesMax,
  type StoreFreshness,
  type StoreKey,
  type ValueWritten,
} from "../../model/store.ts";
import { singleContainer } from "../../model/template.ts";
import { pause } from "../../ports/clock.ts";
import { methods } from "../../wire/calls.ts";
import { deploymentIdOf, templateHashOf } from "../../wire/digest.ts";
import { failedAsking } from "../cohorts/ask-for-change.ts";
import { askSteward, askStewardForUser, type StewardAnswer } from "../cohorts/steward-route.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views.ts";
import type { LookedUp } from "../fleet/directory.ts";
import { found, type FoundingPorts } from "../founding/founding.ts";
import { lackingWitnesses, lookUp } from "../requests/look-up.ts";
import { OneByOne } from "../requests/one-by-one.ts";
import type { Read } from "./store-members.ts";
import { hasMajority, noStore, tooManyStores, unanswered, unknownStore } from "./store-words.ts";

export interface StoreRoutePorts extends FoundingPorts {
  readonly view: FleetView;
}

export type Selection = Pick<Read, "key" | "prefix" | "withContents" | "unlessVersion">;

export interface Found {
  /** With the values that were selected. */
  readonly state: StoreState;
  readonly freshness: StoreFreshness;
}

/** For a steward, where a member's word will do; and then for the members. */
const staleMs = 500;
/** Of a cohort with one voter: so many other machines are asked whether they follow its log. */
const followersMax = 4;
const conflictPauseMs = 100;
const conflictsMax = 15;

export class StoreRoute {
  /** Two foundings at once would make two cohorts. */
  readonly foundings = new OneByOne();
  readonly #ports: StoreRoutePorts;

  constructor(ports: StoreRoutePorts) {
    this.#ports = ports;
  }

  /** Of the stores of a namespace, or of all namespaces, by name. */
  async charters(namespace: string | undefined): Promise<readonly Charter[]> {
    const { directory, groups } = this.#ports;
    const ids = new Set(await directory.storesOf(namespace));
    for (const { charter } of await groups.allMade())
      if (isStore(charter) && (namespace ?? charter.namespace) === charter.namespace)
        ids.add(charter.deployment);
    const found = await Promise.all([...ids].map(async (id) => this.#lookUp(id)));
    return found
      .flatMap(({ charter }) => (charter === undefined || charter.deleted ? [] : [charter]))
      .sort((a, b) => (`${a.namespace}/${a.name}` < `${b.namespace}/${b.name}` ? -1 : 1));
  }

  /** A follower keeps the charter with which it joined, so its state knows better who votes. */
  async #lookUp(id: DeploymentId): Promise<LookedUp> {
    const { charter, heard } = await lookUp(this.#ports, id);
    const state = charter?.deleted === false ? this.#ports.groups.get(charter.group)?.state : undefined;
    const own = state?.status === "active" ? charterWithDeclaration(state) : undefined;
    return { charter: own && charter && own.version > charter.version ? own : charter, heard };
  }

  /** `not-found` only from a node that can know: programs take it for their first start. */
  async charterOf(store: StoreKey): Promise<Outcome<Charter, Problem>> {
    const id = storeIdOf(store);
    // Just after a recovery this node has the old cohort, and is still making its member of the new one.
    const own = (await this.#ports.groups.madeOf(id))?.charter;
    const { charter: published, heard } = await this.#lookUp(id);
    // The guardians may be told of the new one in this moment.
    const isNewer =
      own !== undefined &&
      published !== undefined &&
      own.epoch > published.epoch &&
      compareCharters(own, published) > 0;
    const charter = isNewer ? own : published;
    if (charter !== undefined) return charter.deleted ? refused(noStore(store)) : ok(charter);
    const silent = lackingWitnesses(this.#ports.membership, id, heard);
    return refused(silent.length === 0 ? noStore(store) : unknownStore(store, silent));
  }

  /** A change that would leave an empty store as it is founds none. */
  async write(
    store: StoreKey,
    change: StoreChange,
    options: WriteOptions,
  ): Promise<Outcome<ValueWritten, Problem>> {
    for (let attempt = 0; ; attempt++) {
      const outcome = await this.#writeOnce(store, change, options);
      // Deleted or recovered a moment ago, or founded by another node at the same time.
      if (outcome.ok || outcome.error.code !== "conflict" || attempt === conflictsMax) return outcome;
      await pause(this.#ports.clock, conflictPauseMs);
    }
  }

  async #writeOnce(
    store: StoreKey,
    change: StoreChange,
    options: WriteOptions,
  ): Promise<Outcome<ValueWritten, Problem>> {
    let charter = await this.charterOf(store);
    if (options.isGivenUp !== undefined && (await options.isGivenUp())) return refused(givenUpProblem);
    if (!charter.ok && charter.error.code === "not-found") {
      const first = changeStore(emptyStore, change, { store, epoch: 1 });
      if (!first.ok) return first;
      if (!first.value.changed) return ok({ version: 0, changed: false });
      const founded = await this.found(store);
      if (!founded.ok) return founded;
      charter = await this.charterOf(store);
    }
    return charter.ok ? this.#ask(charter.value, { requestId: options.requestId, change }) : charter;
  }

  /** The charter of a store that is founded first where there is none. */
  async founded(store: StoreKey): Promise<Outcome<Charter, Problem>> {
    for (let attempt = 0; ; attempt++) {
      const charter = await this.charterOf(store);
      if (charter.ok || charter.error.code !== "not-found" || attempt === conflictsMax) return charter;
      const founded = await this.found(store);
      if (founded.ok) continue;
      if (founded.error.code !== "conflict") return founded;
      await pause(this.#ports.clock, conflictPauseMs);
    }
  }

  /** False where it is there already. `saved`: what a backup has of it, which wins over what is left of that epoch. */
  async found(
    store: StoreKey,
    saved?: { readonly epoch: number; readonly state: StoreState },
  ): Promise<Outcome<boolean, Problem>> {
    const deployment = storeIdOf(store);
    return this.foundings.run(deployment, async () => {
      const { charter } = await lookUp(this.#ports, deployment);
      const isThere = saved === undefined ? charter?.deleted === false : (charter?.epoch ?? 0) > saved.epoch;
      if (isThere) return ok(false);
      if (saved === undefined && (await this.#ports.directory.storesOf(store.namespace)).length >= storesMax)
        return refused(tooManyStores(store));
      const spec = specOf(store);
      const founded = await found(this.#ports, {
        ...{ deployment, spec, templateHash: templateHashOf(spec.template), requestId: "first write" },
        ...{ epoch: ((saved ?? charter)?.epoch ?? 0) + 1, volunteers: undefined },
        ...(saved === undefined ? {} : { store: saved.state }),
      });
      return founded.ok ? ok(true) : founded;
    });
  }

  async #ask(
    charter: Charter,
    request: { readonly requestId: string; readonly change: StoreChange },
  ): Promise<Outcome<ValueWritten, Problem>> {
    const { peers, view } = this.#ports;
    let mayBeDone = false;
    const ask = async (
      node: NodeId,
      timeoutMs: number,
    ): Promise<StewardAnswer<Outcome<ValueWritten, Problem>>> => {
      const answer = await peers
        .call(node, methods.writeStore, { group: charter.group, ...request }, timeoutMs)
        .catch(failedAsking);
      if (answer.kind === "written")
        return { kind: "done", value: ok({ version: answer.version, changed: answer.changed }) };
      if (answer.kind === "problem") return { kind: "done", value: refused(answer.problem) };
      // A steward that lost its majority with the entry in its log says no more than that it does not lead.
      mayBeDone ||= answer.kind === "uncopied" || answer.kind === "not-steward";
      return answer.kind === "uncopied"
        ? { kind: "failed", reason: "the second machine has no copy" }
        : answer;
    };
    const answer = await askStewardForUser(this.#ports, charter, ask);
    if (answer.ok) return answer.value;
    mayBeDone ||= answer.error.mayBeDone;
    // The next cohort of the name may not know the request, and would apply it a second time.
    if (answer.error.isStale && !mayBeDone)
      return refused({
        code: "conflict",
        message: "the store moved on while it was asked",
        next: "try again",
      });
    return refused(unanswered(charter, view, "write", mayBeDone));
  }

  async read(charter: Charter, selection: Selection, isStale: boolean): Promise<Outcome<Found, Problem>> {
    const { peers, clock, view } = this.#ports;
    const ask = async (node: NodeId, timeoutMs: number, ofMember = false) => {
      const question = { group: charter.group, ...selection, isStale: ofMember };
      const answer = await peers.call(node, methods.readStore, question, timeoutMs).catch(failedAsking);
      if (answer.kind !== "read") return answer;
      const freshness = { source: ofMember ? "member" : "steward", node: nodeNameOf(view, node) } as const;
      return { kind: "done", value: { ...answer, freshness } } as const;
    };
    const told = ({ isDeleted, state, freshness }: Found & { readonly isDeleted: boolean }) =>
      isDeleted ? refused(noStore(storeKeyOf(charter))) : ok({ state, freshness });
    if (!isStale || hasMajority(charter, view)) {
      const answer = isStale
        ? await askSteward(this.#ports, charter, clock.now() + staleMs, ask)
        : await askStewardForUser(this.#ports, charter, ask);
      if (answer.ok) return told(answer.value);
    }
    const asked = isStale
      ? this.#members(charter).map(async (node) => ask(node, staleMs + peers.leewayMs, true))
      : [];
    const [newest] = (await Promise.all(asked))
      .flatMap((answer) => (answer.kind === "done" ? [answer.value] : []))
      .sort((a, b) => Number(b.isDeleted) - Number(a.isDeleted) || b.state.version - a.state.version);
    return newest === undefined ? refused(unanswered(charter, view, "read")) : told(newest);
  }

  /** Who may have the log, and is not known to be dead. A charter names no learners. */
  #members({ voters }: Charter): readonly NodeId[] {
    const { alive, suspect } = this.#ports.fleet();
    const up = [...alive, ...suspect].map(({ id }) => id);
    const others = voters.length === 1 ? up.slice(0, followersMax) : [];
    return [...new Set([this.#ports.peers.self, ...voters.filter((id) => up.includes(id)), ...others])];
  }
}

export function storeIdOf(store: StoreKey): DeploymentId {
  const { namespace, name } = cohortKeyOf(store);
  return deploymentIdOf(namespace, name);
}

/** V1: exclusive, so that it never exists twice. No replica is ever made of the template. */
function specOf(store: StoreKey): DeploymentSpec {
  const template = singleContainer({ image: "store" });
  return { ...cohortKeyOf(store), replicas: 0, guarantee: "exclusive", template };
}
