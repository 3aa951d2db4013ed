/**
 * Keeps the deployed template while a declaration describes the same work. A new template would restart a service, or
 * run a finished migration again, although the user has changed neither.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { awaitedJobOf } from "../../manifest/compose/services/deploy/awaited-job.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { DeploymentView } from "../../model/views.ts";
import { withDeployedVolumes } from "./image-volumes.ts";
import { changesTemplate } from "./moved-tags.ts";

/** A stored template may have this label as the record of a restart. */
const restartLabel = "muster.restarted";

/**
 * Returns `spec` with the deployed template, unless the declaration changes that template in another way than by
 * making it a job, or by lacking the restart label or the volumes of its images. `services` has all Compose services of the files.
 */
export async function withKeptTemplate(
  client: MusterClient,
  spec: DeploymentSpec,
  view: DeploymentView | undefined,
  services: readonly DeploymentSpec[],
): Promise<DeploymentSpec> {
  if (view === undefined) return spec;
  const service = withDeployedVolumes(withoutDerivedJob(spec, view.spec, services), view.spec);
  const kept = withRestartLabel(service, view.spec);
  return kept === spec || (await changesTemplate(client, kept, view)) ? spec : kept;
}

function withRestartLabel(spec: DeploymentSpec, deployed: DeploymentSpec): DeploymentSpec {
  const value = deployed.template.labels[restartLabel];
  if (value === undefined) return spec;
  const labels = { [restartLabel]: value, ...spec.template.labels };
  return { ...spec, template: { ...spec.template, labels } };
}

/**
 * Returns an awaited Compose service as the ordinary deployment that it is in the fleet. The ports and probes stay as
 * deployed, because they do not affect the result of a run.
 */
function withoutDerivedJob(
  spec: DeploymentSpec,
  deployed: DeploymentSpec,
  services: readonly DeploymentSpec[],
): DeploymentSpec {
  const { job, ...plain } = spec;
  if (job === undefined || deployed.job !== undefined) return spec;
  const { restart, restartLimit } = deployed.template;
  const containers = spec.template.containers.map((container, at) => {
    const { ports, probes } = deployed.template.containers[at] ?? container;
    return { ...container, ports, probes };
  });
  const template = { ...spec.template, restart, ...omitUndefined({ restartLimit }), containers };
  const kept = { ...plain, replicas: spec.replicas * job.completions, template };
  // Job settings that the user has written or changed must take effect.
  return Bun.deepEquals(awaitedJobOf(kept, services)?.job, job) ? kept : spec;
}
