/**
 * Makes `run --from` wait for a new replica of the source deployment, because that replica determines which
 * node has the volumes.
 */
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { keepsData } from "../../../model/deployment/template.ts";
import { problemsOf } from "../../../model/problems/diagnosis.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { formatSymptom } from "../../../format/deployment-status.ts";
import { poll, type WaitOptions } from "../../../client/waiting/wait.ts";

/** Resolves once the source's replica has started a container, or is not about to start one. */
export async function waitForSourceVolumes(
  client: MusterClient,
  { namespace, template }: DeploymentSpec,
  options: WaitOptions,
): Promise<void> {
  const { from, replica: slot = 0 } = template.oneOff ?? {};
  if (from === undefined || !keepsData(template)) return;
  const key = { namespace, name: from };
  const name = deploymentName(key);
  const aim = { name, lacks: "has not started", next: `muster inspect ${name} shows why` };
  await poll(aim, options, async () => {
    const view = await client.inspect(key);
    const containers = view.replicas.find(({ replica }) => replica === slot)?.containers ?? [];
    const problems = problemsOf(view, { nowMs: Date.now() });
    const isStarting =
      slot < view.desired &&
      containers.every(({ phase }) => phase === "waiting" || phase === "starting") &&
      problems.some(({ kind }) => kind === "changing" || kind === "starting");
    return { done: isStarting ? undefined : true, state: problems.map(formatSymptom).join("; ") };
  });
}
