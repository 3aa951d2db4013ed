/** The comparison of a whole fleet with the model: values, listings, containers and job runs. */
import { ok } from "../../src/model/outcome.ts";
import type { Fleet } from "./fleet.ts";
import { listings, valueVariable } from "./kinds.ts";
import { minute } from "./time.ts";
import type { Subject, Users } from "./users.ts";
import { containersOf } from "./volumes.ts";

export class Audit {
  readonly #fleet: Fleet;
  readonly #users: Users;
  /** The objects outside the model that have already been reported. */
  readonly #reported = new Set<string>();
  /** The namespaces of the objects that the model has had since the last audit. */
  #namespaces: readonly string[] = [];

  constructor(fleet: Fleet, users: Users) {
    this.#fleet = fleet;
    this.#users = users;
  }

  async run(): Promise<void> {
    const [fleet, users] = [this.#fleet, this.#users];
    fleet.world.trace("audit");
    for (const subject of users.intact) {
      const value = await users.verify(subject, fleet.members);
      if (value !== undefined) subject.expected.settle(value);
    }
    for (const subject of users.intact)
      if (subject.kind.noun === "deployment")
        subject.isBroken = !(await fleet.eventually(() => this.#containersProblem(subject)));
    this.#namespaces = [...new Set(users.subjects.map(({ key }) => key.namespace))];
    for (const find of [() => this.#strayContainer(), () => this.#wrongListing()]) {
      let label = "";
      const isRight = await fleet.eventually(async () => {
        const [found, problem] = (await find()) ?? [];
        label = found ?? "";
        return problem;
      });
      if (!isRight) this.#reported.add(label);
    }
    users.dropDeleted();
  }

  /** Checks that each scheduled job has another successful run. All clocks must be right. */
  async awaitRuns(): Promise<void> {
    const fleet = this.#fleet;
    if (fleet.now < fleet.schedulesWaitUntil) fleet.world.skip(fleet.schedulesWaitUntil - fleet.now);
    for (const subject of this.#users.intact) {
      const { kind, key, exists, label } = subject;
      if (kind.noun !== "deployment" || kind.replicas !== undefined || !exists) continue;
      const sinceMs = fleet.world.clock.wallMs() - minute;
      subject.isBroken = !(await fleet.eventually(async () => {
        const view = await fleet.ask(fleet.pick(fleet.members), (agent) => agent.deployments.runs(key));
        const runs = view.ok ? view.value.runs : [];
        const nowMs = fleet.world.clock.wallMs();
        if (runs.some(({ result, dueMs }) => result === "ok" && dueMs >= sinceMs && dueMs <= nowMs)) return;
        return `Y5: ${label} has no new successful run; its last is ${JSON.stringify(runs[0])}`;
      }, 25 * minute));
    }
  }

  #containersProblem({ kind, path, label, expected, exists }: Subject): string | undefined {
    const values = this.#fleet.members
      .flatMap((node) => containersOf(node, path))
      .map(({ spec }) => spec.env.find((line) => line.startsWith(`${valueVariable}=`))?.split("=")[1]);
    if (!exists) return values.length === 0 ? undefined : `Y2: the deleted ${label} still runs`;
    const isRight =
      values.length === (kind.replicas ?? values.length) &&
      values.every((one) => one === expected.acknowledged);
    return isRight ? undefined : `Y1: ${label} is ${expected.acknowledged}, but runs as [${values.join()}]`;
  }

  /** Returns the label of a deployment that runs although the model has dropped it, and the problem. */
  #strayContainer(): readonly [string, string] | undefined {
    for (const { deployment, node } of this.#fleet.world.running()) {
      const label = `deployment ${deployment}`;
      if (!this.#reported.has(label) && !this.#users.subjects.some((one) => one.label === label))
        return [label, `Y2: the deleted ${label} runs on ${node.name}`];
    }
    return undefined;
  }

  /** Returns the label of an object on which a listing and the model disagree, and the problem. */
  async #wrongListing(): Promise<readonly [string, string] | undefined> {
    const fleet = this.#fleet;
    const node = fleet.pick(fleet.members);
    const listed = new Set<string>();
    for (const [noun, list] of Object.entries(listings))
      for (const namespace of this.#namespaces) {
        const response = await fleet.ask<readonly { readonly name: string }[]>(node, (agent) =>
          list(agent, namespace),
        );
        if (!response.ok && response.error.code !== "not-found")
          return ["", `Y4: ${node.name} cannot list each ${noun} of ${namespace}: ${response.error.message}`];
        for (const { name } of response.ok ? response.value : []) listed.add(`${noun} ${namespace}/${name}`);
      }
    const namespaces = await fleet.ask(node, async (agent) => ok(await agent.namespaces.list()));
    const inUse = (namespaces.ok ? namespaces.value : []).filter(({ deployments }) => deployments > 0);
    for (const { name } of inUse) listed.add(`namespace ${name}`);

    const labelsOf = ({ label, kind, key }: Subject): readonly string[] =>
      kind.noun === "deployment" ? [label, `namespace ${key.namespace}`] : [label];
    const { subjects } = this.#users;
    const wanted = new Set(subjects.filter(({ exists }) => exists).flatMap(labelsOf));
    const reported = this.#reported.union(
      new Set(subjects.filter(({ isBroken }) => isBroken).flatMap(labelsOf)),
    );
    const [label] = listed.symmetricDifference(wanted).difference(reported);
    if (label === undefined) return undefined;
    return [label, `Y3: ${node.name} ${listed.has(label) ? "lists the deleted" : "does not list"} ${label}`];
  }
}
