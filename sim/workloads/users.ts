/** Simulated users, who declare, scale and delete deployments on several nodes without coordination. */
import type { WriteResponse } from "../../src/api/writes.ts";
import type { Rng } from "../../src/core/rng.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import { ProblemError, type Problem } from "../../src/model/problems/problem.ts";
import type { Agent } from "../../src/node/agent.ts";
import { newestOf } from "../../src/node/bootstrap/recovery-inputs.ts";
import type { WriteLedger } from "../checkers/writes.ts";
import { pick, randomStream } from "../world/random-stream.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import type { MovingTags } from "./moving-tags.ts";
import { failingTemplate, isFailing, templateOf, type Profile } from "./profile.ts";
import { sleepModes } from "../../src/model/deployment/sleep.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { withExtraFields } from "./extra-fields.ts";
import { withPlacementFields } from "./placement-fields.ts";
import { checkDeadline } from "../checkers/deadline.ts";

const pollForMs = 1_500;
const pollIntervalMs = 150;
/** Every n-th request also opens or closes the namespace to traffic from other namespaces. */
const requestsPerNamespaceToggle = 7;
const failingVersionRate = 0.4;

export class Users {
  readonly #world: World;
  readonly #rng: Rng;
  readonly #failingVersions: Rng;
  readonly #readers: Rng;
  readonly #profile: Profile;
  readonly #ledger: WriteLedger;
  readonly #onAcknowledged: (name: string) => void;
  readonly #tags: MovingTags | undefined;
  #requests = 0;
  acknowledged = 0;
  refused = 0;
  /** Number of requests without a response so far. */
  pending = 0;

  constructor(
    parts: {
      readonly world: World;
      readonly ledger: WriteLedger;
      readonly tags: MovingTags | undefined;
      /** Called at the moment when a write to this deployment is acknowledged. */
      readonly onAcknowledged: (name: string) => void;
    },
    profile: Profile,
  ) {
    this.#world = parts.world;
    this.#rng = randomStream(parts.world.options.seed, "requests");
    this.#failingVersions = randomStream(parts.world.options.seed, "failing version");
    this.#readers = randomStream(parts.world.options.seed, "reads");
    this.#ledger = parts.ledger;
    this.#onAcknowledged = parts.onAcknowledged;
    this.#tags = parts.tags;
    this.#profile = profile;
  }

  act(): void {
    if (this.#rng.next() >= this.#profile.requestRate) return;
    const node = pick(this.#rng, this.#world.live);
    const name = pick(this.#rng, this.#profile.deployments);
    if (node === undefined || name === undefined) return;
    this.#request(node, name, this.#rng.int(10));
    // Sometimes a second user sends a concurrent request for the same deployment.
    const other = pick(this.#rng, this.#world.live);
    if (this.#rng.int(6) === 0 && other !== undefined) this.#request(other, name, this.#rng.int(10));
  }

  #request(node: SimulatedNode, name: string, kind: number): void {
    const { agent } = node;
    if (agent === undefined) return;
    const requestId = `r${++this.#requests}`;
    const replicas = this.#rng.int(12) === 0 ? 0 : 1 + this.#rng.int(this.#profile.replicasMax);
    const version = this.#rng.int(3);
    const what =
      kind === 0
        ? "delete"
        : kind < 4
          ? `scale ${replicas}`
          : kind === 4
            ? "restart"
            : `declare ${replicas} v${version}`;
    const mayFail = this.#profile.features.has("failing version") && name !== "job";
    const isBad = mayFail && this.#failingVersions.next() < failingVersionRate;
    this.#ledger.sent(requestId, name, what, what.startsWith("declare") ? requestId : undefined);
    this.#world.trace(`request ${requestId} ${node.name} ${name} ${what}`);
    if (isBad && what.startsWith("declare")) this.#world.trace(`failing version in ${requestId}`);
    if (this.#requests % requestsPerNamespaceToggle === 0)
      this.#toggleNamespace(agent, this.#requests % (2 * requestsPerNamespaceToggle) === 0);
    const response = this.#send(agent, {
      name,
      what,
      replicas,
      version,
      requestId,
      createOnly: kind === 9,
      isBad,
    });
    void this.#awaitResponse({ requestId, name }, node, response);
  }

  /**
   * The replica count of each deployment whose version is failing, according to any cohort member. A restarted member
   * has yet to apply the end of its log.
   */
  get failing(): ReadonlyMap<string, number> {
    const states = this.#world.live.flatMap(
      ({ agent }) => agent?.cohorts().flatMap((member) => newestOf(member) ?? member.state ?? []) ?? [],
    );
    const failing = states.filter(({ status, spec }) => status === "active" && isFailing(spec.template));
    return new Map(failing.map(({ spec }) => [spec.name, spec.replicas]));
  }

  /**
   * Declares a working version for each failing deployment. Needed if there is no earlier version to roll
   * back to.
   */
  repair(): void {
    const node = pick(this.#rng, this.#world.live);
    if (node?.agent === undefined) return;
    for (const [name, replicas] of this.failing) {
      const requestId = `r${++this.#requests}`;
      this.#ledger.sent(requestId, name, "declare", requestId);
      const request = {
        name,
        what: "declare",
        replicas,
        version: 0,
        requestId,
        createOnly: false,
        isBad: false,
      };
      void this.#awaitResponse({ requestId, name }, node, this.#send(node.agent, request));
    }
  }

  /**
   * Opens or closes the namespace to traffic from other namespaces. The request is refused if the namespace
   * is not known yet, or too many nodes are down.
   */
  #toggleNamespace(agent: Agent, isOpen: boolean): void {
    agent.namespaces.set("default", isOpen).catch((error: unknown) => {
      if (!(error instanceof ProblemError))
        this.#world.failures.push(`opening or closing a namespace failed: ${String(error)}`);
    });
  }

  async #send(
    agent: Agent,
    request: {
      readonly name: string;
      readonly what: string;
      readonly replicas: number;
      readonly version: number;
      readonly requestId: string;
      readonly createOnly: boolean;
      readonly isBad: boolean;
    },
  ): Promise<Outcome<WriteResponse, Problem>> {
    const { name, what, replicas, version, requestId, createOnly, isBad } = request;
    const key = { namespace: "default", name };
    if (what === "delete") return agent.deployments.delete(key, { requestId });
    const pins = this.#tags?.pins();
    if (what === "restart") return agent.deployments.restart(key, { requestId, ...pins });
    if (what.startsWith("scale")) return agent.deployments.scale(key, replicas, { requestId });
    const reach =
      version === 2 ? { allow: ["crm/*", "blog/web"], aliases: [`the_${name}`], private: true as const } : {};
    const after = this.#profile.after?.[name];
    const place = this.#profile.place?.[name];
    const { features, deployments } = this.#profile;
    const isExclusive = features.has("exclusive deployment") && name === deployments[0];
    // The mode alternates between requests, so that the policy also changes without a new version.
    const maySleep = features.has("sleeping replicas") && !isBad && !isExclusive && name !== "job";
    const mode = maySleep ? [...sleepModes, ...sleepModes, undefined][this.#requests % 5] : undefined;
    const spec: DeploymentSpec = {
      ...key,
      // Unique content lets the checker follow this write, and this field replaces no replica.
      application: requestId,
      replicas,
      template: isBad ? failingTemplate() : templateOf(name, version),
      ...reach,
      ...(mode === undefined
        ? {}
        : { replicas: Math.min(1, replicas), sleep: { mode, idleMs: 1_000, waitMs: 5_000 } }),
      ...(after === undefined ? {} : { after }),
      ...(place === undefined ? {} : { place }),
      ...(isExclusive ? { guarantee: "exclusive" } : {}),
    };
    const declared = features.has("extra fields") ? withExtraFields(spec, this.#requests) : spec;
    return agent.deployments.declare(withPlacementFields(declared, this.#world.options), {
      requestId,
      createOnly,
      ...pins,
    });
  }

  async #awaitResponse(
    { requestId, name }: { readonly requestId: string; readonly name: string },
    node: SimulatedNode,
    response: Promise<Outcome<WriteResponse, Problem>>,
  ): Promise<void> {
    this.pending += 1;
    this.#ledger.failedWrites.follow(node, requestId, response);
    void checkDeadline(this.#world, node, requestId, response).then(() => (this.pending -= 1));
    try {
      const outcome = await response;
      this.#note(requestId, outcome);
      if (outcome.ok) this.#onAcknowledged(name);
      if (outcome.ok) this.#pollReads(name);
    } catch (error) {
      // A node with a failing disk throws its error.
      if (error instanceof ProblemError) this.refused += 1;
      else this.#world.failures.push(`request ${requestId} threw: ${String(error)}`);
    }
  }

  /** Polls the deployment for a while after a write, to check that reads are fresh. */
  #pollReads(name: string): void {
    const { clock } = this.#world;
    for (let afterMs = 0; afterMs < pollForMs; afterMs += pollIntervalMs)
      clock.at(clock.now() + afterMs, () => {
        this.#readOnce(name).catch((error: unknown) => {
          if (!(error instanceof ProblemError)) this.#world.failures.push(`a read threw: ${String(error)}`);
        });
      });
  }

  async #readOnce(name: string): Promise<void> {
    const agent = pick(this.#readers, this.#world.live)?.agent;
    const requestedAt = this.#world.clock.now();
    const view = await agent?.deployments.cohort({ namespace: "default", name });
    if (view?.ok !== true || view.value.freshness.source !== "steward") return;
    const { group, epoch, freshness } = view.value;
    this.#ledger.read({ group, epoch, index: freshness.index, requestedAt });
  }

  #note(requestId: string, outcome: Outcome<WriteResponse, Problem>): void {
    this.#world.trace(
      `answer ${requestId} ${outcome.ok ? `ok @${outcome.value.epoch}.${outcome.value.index}` : outcome.error.code}`,
    );
    if (outcome.ok) {
      this.acknowledged += 1;
      this.#ledger.acknowledged(requestId, outcome.value);
    } else {
      this.refused += 1;
    }
  }
}
