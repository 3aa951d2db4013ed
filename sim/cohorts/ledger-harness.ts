/** Writes to one deployment and one document, and asks the checker X6 which of them are lost without a conflict. */
import type { WriteResponse } from "../../src/api/writes.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import { documentCohortName } from "../../src/wire/encoding/digest.ts";
import type { AcknowledgedWrite } from "../checkers/contents.ts";
import { WriteLedger } from "../checkers/writes.ts";
import { agentOf, bootWorld, world } from "../storage/harness.ts";
import { isolate } from "../workloads/exclusive.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode } from "../world/world.ts";

export const key = { namespace: "default", name: "web" };
export let ledger: WriteLedger;

export async function boot(nodes = 3): Promise<void> {
  await bootWorld({ seed: 7, nodes, recoverAfterMs: 1_000 });
  ledger = new WriteLedger(world);
}

export async function acknowledged<T>(response: Promise<Outcome<T, Problem>>): Promise<T> {
  const outcome = await world.settle(response, 30_000);
  if (outcome?.ok !== true) throw new Error(JSON.stringify(outcome));
  await world.run(1_000);
  return outcome.value;
}

export async function write(
  node: SimulatedNode,
  requestId: string,
  what: "declare" | "scale" | "restart" | "delete",
) {
  const { deployments } = agentOf(node);
  const spec = { ...key, application: requestId, replicas: 1, template: templateOf("web", 0) };
  const requests: Record<typeof what, () => Promise<Outcome<WriteResponse, Problem>>> = {
    declare: () => deployments.declare(spec, { requestId, createOnly: false }),
    scale: () => deployments.scale(key, 2, { requestId }),
    restart: () => deployments.restart(key, { requestId }),
    delete: () => deployments.delete(key, { requestId }),
  };
  ledger.sent(requestId, "web", what, what === "declare" ? requestId : undefined);
  const response = requests[what]();
  void response.then((outcome) => outcome.ok && ledger.acknowledged(requestId, outcome.value));
  await acknowledged(response);
}

/** Writes the document. Returns the write for `lostDocumentWrites`. */
export async function put(node: SimulatedNode, requestId: string, padding = ""): Promise<AcknowledgedWrite> {
  const sentAt = world.clock.now();
  await acknowledged(agentOf(node).documents.put({ ...key, content: requestId + padding }, { requestId }));
  return { requestId, what: "put", sentAt, marker: requestId };
}

export async function remove(node: SimulatedNode, requestId: string): Promise<AcknowledgedWrite> {
  const sentAt = world.clock.now();
  await acknowledged(agentOf(node).documents.delete(key, { requestId }));
  return { requestId, what: "delete", sentAt };
}

export function lostDocumentWrites(writes: readonly AcknowledgedWrite[]): readonly string[] {
  const final = ledger.activeCohort(documentCohortName(key.name));
  return writes.filter((one) => ledger.contents.check(one, final) !== undefined).map((one) => one.requestId);
}

/** Returns the request IDs for which X6 fails. */
export async function lostWrites(): Promise<readonly string[]> {
  await ledger.checkFinal(["web"]);
  return ledger.violations.flatMap((violation) => /^X6: (\S+)/.exec(violation)?.[1] ?? []);
}

/** Isolates the third node, until it has recovered the cohorts that it knows. */
export async function partition(): Promise<void> {
  isolate(world, world.node(3));
  await world.run(10_000);
}

export async function heal(): Promise<void> {
  world.net.healAll();
  await world.run(20_000);
}
