/**
 * Brings one cohort into being, on one node: on the sponsor that was asked for the deployment, or on the steward that
 * the voters elected because their sponsor never said that the cohort exists. Both end in the same way: they claim,
 * publish, and let the cohort begin, or take it back. What a voter does with it is in voter.ts.
 *
 * The rules F1 to F10 are in docs/internals/protocols/bootstrap.md; here are F1 to F4, F6, F7 and F10.
 */
import { assert, defined, unreachable } from "../../model/assert.ts";
import type { Charter } from "../../model/charter.ts";
import { groupIdOf, type NodeId } from "../../model/ids.ts";
import type { Instant, Machine } from "../machine.ts";
import {
  foundingDefaults,
  type Claim,
  type Declared,
  type FoundingEffect,
  type FoundingInput,
  type FoundingOptions,
  type Obstacle,
} from "./protocol.ts";
import { isForestalled, knownCohorts, missingWitnesses, type Testimony } from "./witnesses.ts";

type InputOf<Kind extends FoundingInput["kind"]> = Extract<FoundingInput, { readonly kind: Kind }>;

/** A cohort for which nothing is written yet. */
interface Draft {
  readonly charter: Charter;
  readonly lead: NodeId;
}

/** What the sponsor waits for, side by side: the voters' disks and the guardians' word. */
interface Establishing {
  readonly kind: "establishing";
  readonly charter: Charter;
  readonly lead: NodeId;
  readonly durable: Set<NodeId>;
  readonly failures: string[];
  /** This node's own part comes after the others', see `#admitted`. */
  ownAt: Instant | undefined;
  claimed: InputOf<"claimed"> | undefined;
}

type Stage =
  | { readonly kind: "idle" | "over" }
  | { readonly kind: "calling"; readonly isAgain: boolean }
  | { readonly kind: "searching"; readonly endsAt: Instant | undefined }
  | ({ readonly kind: "witnessing" | "admitting" } & Draft)
  | Establishing
  /** An elected steward's questions, to the witnesses and to the guardians; `againAt`: when it asks again. */
  | {
      readonly kind: "hearing" | "claiming";
      readonly charter: Charter;
      readonly againAt: Instant | undefined;
    }
  | { readonly kind: "publishing"; readonly charter: Charter; readonly lead: NodeId }
  /** The answer goes first, the rest at once after it. */
  | { readonly kind: "accepted"; readonly lead: NodeId; readonly at: Instant };

/** Nodes taking part in a founding that are told apart by its lineage. */
const reachMax = 15;

export class FoundingMachine implements Machine<FoundingInput, FoundingEffect> {
  readonly #self: NodeId;
  readonly #options: FoundingOptions;
  #stage: Stage = { kind: "idle" };
  /** On the sponsor. */
  #declared: Declared | undefined;
  /** On an elected steward. */
  #elected: Charter | undefined;
  #effects: FoundingEffect[] = [];

  constructor(self: NodeId, options: FoundingOptions = foundingDefaults) {
    this.#self = self;
    this.#options = options;
  }

  step(input: FoundingInput, now: Instant): readonly FoundingEffect[] {
    this.#take(input, now);
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  deadline(): Instant | undefined {
    const stage = this.#stage;
    if (stage.kind === "searching") return stage.endsAt;
    if (stage.kind === "establishing") return stage.ownAt;
    if (stage.kind === "hearing" || stage.kind === "claiming") return stage.againAt;
    return stage.kind === "accepted" ? stage.at : undefined;
  }

  #take(input: FoundingInput, now: Instant): void {
    const stage = this.#stage;
    switch (input.kind) {
      case "declared":
        assert(stage.kind === "idle", "a machine founds once");
        this.#declared = input;
        return this.#search(now + this.#options.searchMs);
      case "elected":
        assert(stage.kind === "idle", "a machine founds once");
        this.#elected = input.charter;
        return input.isExclusive ? this.#hear(input.charter) : this.#search(undefined);
      case "fleet-met":
        if (stage.kind === "searching") this.#met();
        return;
      case "volunteers":
        if (stage.kind !== "calling") return;
        // F4: all are slow at once where they do the same work for the answer, or where this node stood still.
        return input.nodes.length === 0 && !stage.isAgain ? this.#call(true) : this.#choose(input);
      case "witnessed":
        if (stage.kind === "witnessing") this.#witnessed(stage, input.testimonies);
        else if (stage.kind === "hearing") this.#heard(stage.charter, input.testimonies, now);
        return;
      case "admitted":
        if (stage.kind === "admitting") this.#establish(stage, now);
        return;
      case "objected":
        if (stage.kind === "calling" || stage.kind === "admitting") this.#refuse({ kind: "objection" });
        return;
      case "durable":
      case "not-durable":
        if (stage.kind === "establishing") this.#count(stage, input, now);
        return;
      case "claimed":
        return this.#claimed(input, now);
      case "charter-seen":
        if (stage.kind === "publishing") this.#published(stage, input.charter, now);
        return;
      case "timeout":
        return this.#tick(now);
      default:
        return unreachable(input);
    }
  }

  #tick(now: Instant): void {
    const stage = this.#stage;
    if (now < (this.deadline() ?? Infinity)) return;
    if (stage.kind === "searching") this.#refuse({ kind: "no-fleet" });
    else if (stage.kind === "hearing") this.#hear(stage.charter);
    else if (stage.kind === "claiming") this.#claim(stage.charter);
    else if (stage.kind === "accepted") {
      this.#stage = { kind: "over" };
      this.#begin(stage.lead);
    } else if (stage.kind === "establishing") {
      const { charter, lead } = stage;
      stage.ownAt = undefined;
      this.#effects.push({ kind: "found", charter, lead, nodes: [this.#self] });
      this.#judge(stage, now);
    }
  }

  /** F7: the guardians are those of the live nodes that this one knows, and what it does not know may exist. */
  #search(endsAt: Instant | undefined): void {
    this.#stage = { kind: "searching", endsAt };
    this.#effects.push({ kind: "search" });
  }

  #met(): void {
    if (this.#elected !== undefined) return this.#claim(this.#elected);
    this.#call(false);
  }

  #call(isAgain: boolean): void {
    this.#stage = { kind: "calling", isAgain };
    this.#effects.push({ kind: "call", isAgain });
  }

  #choose({ nodes, votersMax, isPlaceable }: InputOf<"volunteers">): void {
    const voters = nodes.slice(0, votersMax).toSorted();
    const [first] = nodes;
    // F4
    if (first === undefined || voters.length === 0) return this.#refuse({ kind: "nobody" });
    if (!isPlaceable) return this.#refuse({ kind: "unplaceable" });
    const charter = this.#charterOf(voters, nodes.length);
    const lead = voters.includes(this.#self) ? this.#self : first;
    const { isExclusive, ancestry, deployment } = defined(this.#declared, "a declaration");
    // What is founded anew has lost its witnesses: whoever wants it knows that.
    if (!isExclusive || ancestry !== undefined) return this.#admit({ charter, lead });
    this.#stage = { kind: "witnessing", charter, lead };
    this.#effects.push({ kind: "ask-witnesses", deployment });
  }

  /** F10 */
  #witnessed(draft: Draft, testimonies: readonly Testimony[]): void {
    if (knownCohorts(testimonies).length > 0) return this.#refuse({ kind: "exists" });
    const silent = missingWitnesses(testimonies, this.#options.witnesses);
    if (silent.length > 0) this.#refuse({ kind: "unwitnessed", silent });
    else this.#admit(draft);
  }

  #admit({ charter, lead }: Draft): void {
    this.#stage = { kind: "admitting", charter, lead };
    this.#effects.push({ kind: "admit" });
  }

  #hear(charter: Charter): void {
    this.#stage = { kind: "hearing", charter, againAt: undefined };
    this.#effects.push({ kind: "ask-witnesses", deployment: charter.deployment });
  }

  /** F10 of an elected steward. It waits for the witnesses that its sponsor needed, for nothing of its cohort has begun. */
  #heard(charter: Charter, testimonies: readonly Testimony[], now: Instant): void {
    if (isForestalled(charter, knownCohorts(testimonies))) return this.#takeBack(charter, { kind: "rival" });
    if (charter.ancestry === undefined && missingWitnesses(testimonies, this.#options.witnesses).length > 0)
      this.#stage = { kind: "hearing", charter, againAt: now + this.#options.askPauseMs };
    else this.#search(undefined);
  }

  /** F3 */
  #charterOf(voters: readonly NodeId[], reach: number): Charter {
    const declared = defined(this.#declared, "a declaration");
    const { deployment, namespace, name, epoch, random, ancestry, declaration } = declared;
    const lineage = (reachMax - Math.min(reach, reachMax)).toString(16) + random.slice(1);
    const group = groupIdOf(deployment, epoch, lineage);
    const founder = this.#self;
    return {
      ...{ deployment, namespace, name, group, epoch, founder, voters, deleted: false },
      // As its first steward counts.
      version: 1 + (declaration?.specVersion ?? 0),
      ...(ancestry === undefined ? {} : { ancestry }),
      ...(declaration === undefined ? {} : { declaration }),
    };
  }

  /**
   * Without a claim the lower founder would win over one that was acknowledged a moment before. It leaves before the
   * voters are asked for what takes them longer, and they are at their part before this node turns to its own, in
   * which it hears nobody while its disk syncs.
   */
  #establish({ charter, lead }: Draft, now: Instant): void {
    const others = charter.voters.filter((node) => node !== this.#self);
    const isVoter = others.length < charter.voters.length;
    const nodes = others.length > 0 ? others : charter.voters;
    const ownAt = isVoter && others.length > 0 ? now : undefined;
    this.#stage = {
      ...{ kind: "establishing", charter, lead, durable: new Set(), failures: [] },
      ...{ ownAt, claimed: undefined },
    };
    this.#effects.push({ kind: "claim", charter }, { kind: "found", charter, lead, nodes });
  }

  #count(stage: Establishing, input: InputOf<"durable" | "not-durable">, now: Instant): void {
    if (input.kind === "durable") stage.durable.add(input.node);
    else stage.failures.push(input.reason);
    this.#judge(stage, now);
  }

  #claimed(input: InputOf<"claimed">, now: Instant): void {
    const stage = this.#stage;
    if (stage.kind === "establishing") {
      stage.claimed = input;
      this.#judge(stage, now);
    } else if (stage.kind === "claiming") this.#settle(stage.charter, this.#self, input.claim, now);
  }

  /** Once the guardians have answered, and a majority of the voters has it, or none is left to wait for. */
  #judge(stage: Establishing, now: Instant): void {
    const { charter, lead, claimed, durable, failures, ownAt } = stage;
    const voters = charter.voters.length;
    const isMajority = durable.size > voters / 2;
    if (claimed === undefined || ownAt !== undefined) return;
    if (!isMajority && durable.size + failures.length < voters) return;
    // F1, F4
    if (!isMajority) {
      const [reason] = failures;
      return this.#takeBack(charter, { kind: "no-quorum", durable: durable.size, voters, reason });
    }
    const { claim, alive, suspect } = claimed;
    const isFirst = claim?.charter.group === charter.group;
    const isKnownToAll = suspect.length === 0 && alive.every((node) => charter.voters.includes(node));
    if (!isFirst || !claim.isCertain || !isKnownToAll) return this.#settle(charter, lead, claim, now);
    // F2: no other charter can win and nobody needs the guardians to find this one, so its steward publishes it.
    this.#stage = { kind: "accepted", lead, at: now };
    this.#effects.push({ kind: "accept", charter });
  }

  /** F6: an elected steward, which knows nothing of what was since, does what its sponsor would have done. */
  #claim(charter: Charter): void {
    this.#stage = { kind: "claiming", charter, againAt: undefined };
    this.#effects.push({ kind: "claim", charter });
  }

  /** What the guardians' word comes to. */
  #settle(charter: Charter, lead: NodeId, claim: Claim | undefined, now: Instant): void {
    if (claim?.charter.group === charter.group) {
      this.#stage = { kind: "publishing", charter, lead };
      this.#effects.push({ kind: "publish", charter });
    } else if (claim !== undefined) this.#takeBack(charter, { kind: "rival" });
    else if (this.#elected === undefined) this.#takeBack(charter, { kind: "unanswered" });
    else this.#askAgain(charter, now);
  }

  #published(
    { charter, lead }: Extract<Stage, { readonly kind: "publishing" }>,
    seen: Charter | undefined,
    now: Instant,
  ): void {
    if (seen === undefined) {
      // Guardians may have it. The sponsor can say neither yes nor no, and leaves it to the steward that the voters elect.
      if (this.#elected === undefined) this.#refuse({ kind: "unanswered" });
      else this.#askAgain(charter, now);
    } else if (seen.group === charter.group) {
      this.#stage = { kind: "over" };
      this.#begin(lead);
      this.#effects.push({ kind: "accept", charter });
    } else this.#takeBack(charter, { kind: "rival" });
  }

  #askAgain(charter: Charter, now: Instant): void {
    this.#stage = { kind: "claiming", charter, againAt: now + this.#options.askPauseMs };
  }

  /**
   * The cohort exists, and takes up its work. Where this node leads, the first holders hear of it before its first
   * entries are durable; as steward it tells them again, and hears their answers.
   */
  #begin(lead: NodeId): void {
    if (lead === this.#self && this.#elected === undefined) this.#effects.push({ kind: "award" });
    this.#effects.push({ kind: "lead", node: lead });
  }

  #takeBack(charter: Charter, obstacle: Obstacle): void {
    this.#effects.push({ kind: "abandon", charter });
    this.#refuse(obstacle);
  }

  #refuse(obstacle: Obstacle): void {
    this.#stage = { kind: "over" };
    this.#effects.push({ kind: "refuse", obstacle });
  }
}
