/**
 * The wait of `muster run --from SOURCE` while a replica of SOURCE is starting. The one-off run mounts that
 * replica's volumes, and the node with the volumes is not known until the replica has started.
 */
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { keepsData } from "../../../model/deployment/template.ts";
import { problemsOf } from "../../../model/problems/diagnosis.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { formatSymptom } from "../../../format/deployment-status.ts";
import { poll, type WaitOptions } from "../../../client/waiting/wait.ts";

/**
 * Resolves once the source deployment's replica has started a container. Resolves immediately if that replica
 * is not being started, or if the one-off needs no volumes.
 */
export async function waitForSourceVolumes(
  client: MusterClient,
  { namespace, template }: DeploymentSpec,
  options: WaitOptions,
): Promise<void> {
  const { from, replica: slot = 0 } = template.oneOff ?? {};
  if (from === undefined || !keepsData(template)) return;
  const key = { namespace, name: from };
  const name = deploymentName(key);
  const waitSubject = { name, lacks: "has not started", next: `muster inspect ${name} shows why` };
  await poll(waitSubject, options, async () => {
    const view = await client.inspect(key);
    const containers = view.replicas.find(({ replica }) => replica === slot)?.containers ?? [];
    const problems = problemsOf(view, { nowMs: Date.now() });
    const isStarting =
      slot < view.desired &&
      containers.every(({ phase }) => phase === "waiting" || phase === "starting") &&
      problems.some(({ kind }) => kind === "changing" || kind === "starting");
    return {
      done: isStarting ? undefined : true,
      state: problems.map((one) => formatSymptom(one)).join("; "),
    };
  });
}
