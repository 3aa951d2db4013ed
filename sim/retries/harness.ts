/** A simulated fleet whose HTTP API the tests of idempotency keys call. */
import { expect } from "bun:test";
import type { Route } from "../../src/api/routes.ts";
import { targetOf, type RequestOf } from "../../src/client/http/calls.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { rootCaller, type Caller } from "../../src/model/permissions/caller.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import { InProcess } from "../backups/in-process.ts";
import { key, OneVolume } from "../storage/one-volume.ts";
import type { SimulatedNode, World, WorldOptions } from "../world/world.ts";

export interface Call {
  readonly route: Route;
  readonly sent: Parameters<typeof targetOf>[1];
}

export interface Reply {
  readonly status: number;
  readonly body: Readonly<Record<string, unknown>> & { readonly problem?: Problem };
}

interface Sender {
  /** The Idempotency-Key. */
  readonly id?: string;
  readonly node?: SimulatedNode;
  readonly caller?: Caller;
}

export function call<const R extends Route>(route: R, sent: RequestOf<R>): Call {
  return { route, sent };
}

export function specOf(image: string, fields: Partial<DeploymentSpec> = {}): DeploymentSpec {
  return { ...key, replicas: 1, template: singleContainer({ image }), ...fields };
}

export const declare = (body: DeploymentSpec) =>
  call("PUT /v1/deployments/:namespace/:name", { key: body, body });

export class ApiFleet implements AsyncDisposable {
  readonly volumes: OneVolume;
  readonly world: World;
  readonly #inProcess: InProcess;

  private constructor(volumes: OneVolume) {
    this.volumes = volumes;
    this.world = volumes.world;
    this.#inProcess = new InProcess([this.world]);
  }

  static async start(options: Partial<WorldOptions> = {}): Promise<ApiFleet> {
    return new ApiFleet(await OneVolume.empty(options));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#inProcess[Symbol.dispose]();
    await this.volumes[Symbol.asyncDispose]();
  }

  /** Sends a request, without letting time pass. */
  async begin(
    { route, sent }: Call,
    { id, node = this.world.live[0], caller = rootCaller }: Sender,
  ): Promise<Reply> {
    const { method, address } = targetOf(route, sent);
    const response = await fetch(`http://muster${address}`, {
      unix: this.#inProcess.listen(defined(node?.agent, "an agent"), caller, () => true),
      method,
      headers: id === undefined ? {} : { "idempotency-key": id },
      body: sent.content ?? (sent.body === undefined ? null : JSON.stringify(sent.body)),
    });
    return { status: response.status, body: JSON.parse(await response.text()) };
  }

  send(request: Call, sender: Sender = {}): Promise<Reply> {
    return this.settle(this.begin(request, sender));
  }

  async accepted(request: Call, sender: Sender = {}): Promise<Reply> {
    const reply = await this.send(request, sender);
    expect(reply.body.problem).toBeUndefined();
    return reply;
  }

  settle<T>(work: Promise<T>): Promise<T> {
    return this.#inProcess.settle(work, 120_000);
  }

  /** Returns the log position of every live cohort and the copies of volumes, once they have stopped changing. */
  async state(): Promise<string> {
    const now = (): string =>
      JSON.stringify(
        this.world.live.map(({ agent, disks }) => [
          agent
            ?.cohorts()
            .flatMap(({ state }) => (state?.status === "active" ? [[state.group, state.index]] : [])),
          [...disks.copies.keys()],
        ]),
      );
    for (let before = ""; before !== now(); await this.world.run(3_000)) before = now();
    return now();
  }
}
