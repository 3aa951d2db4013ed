/** How far a one-off has come, as its caller has to know it. */
import type { DeploymentKey } from "../../../api/deployments.ts";
import { ProblemError } from "../../../model/problem.ts";
import { deploymentName } from "../../../model/spec.ts";
import { troublesOf, type Trouble } from "../../../model/trouble.ts";
import type { ReplicaView } from "../../../model/views.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { symptomWords } from "../../../format/trouble-words.ts";

/** A deployment would wait for these to pass. The caller of a one-off is told at once. */
const hindrances: ReadonlySet<Trouble["kind"]> = new Set([
  "cannot-start",
  "backoff",
  "no-place",
  "no-image",
  "data-away",
  "data-refused",
  "circle",
]);

export interface Progress {
  readonly replica: ReplicaView | undefined;
  /** In words for people. */
  readonly state: string;
}

/** Throws when it cannot be started, or its machine is lost. */
export async function progressOf(
  client: MusterClient,
  key: DeploymentKey,
  { hasBegun }: { readonly hasBegun: boolean },
): Promise<Progress> {
  const view = await client.inspect(key);
  const name = deploymentName(key);
  const [replica] = view.replicas;
  if (replica?.phase === "completed") return { replica, state: "ended" };
  if (view.status !== "active")
    throw new ProblemError({ code: "conflict", message: `${name} was deleted before its end` });
  if (replica !== undefined && (hasBegun || replica.phase === "starting"))
    await refuseLost(client, name, replica);
  const troubles = troublesOf(view, { nowMs: Date.now() });
  const hindrance = troubles.find(
    ({ kind }) => hindrances.has(kind) || (kind === "awaits" && view.awaitsInVain === true),
  );
  if (hindrance !== undefined)
    throw new ProblemError({
      code: "unplaceable",
      message: `${name} could not be started: ${symptomWords(hindrance)}`,
    });
  return { replica, state: troubles.map(symptomWords).join("; ") };
}

/** The promise of a program that runs once outlasts its machine, so the deployment does not tell. */
async function refuseLost(
  client: MusterClient,
  name: string,
  { node, nodeName }: ReplicaView,
): Promise<void> {
  const { status = "left" } = (await client.nodes()).find(({ id }) => id === node) ?? {};
  if (status !== "dead" && status !== "left") return;
  throw new ProblemError({
    code: "conflict",
    message: `${nodeName} was lost under ${name}: the program may have run halfway, and is not started again`,
    next: "look at what it has done before you run it again",
  });
}

/** Throws when nobody saw the end. */
export function exitCodeOf(
  key: DeploymentKey,
  { exitCode, message = "ended, and nobody saw how" }: ReplicaView,
): number {
  if (exitCode !== undefined) return exitCode;
  throw new ProblemError({
    code: "unreachable",
    message: `${deploymentName(key)}: ${message}; it may have run halfway, and is not started again`,
  });
}
