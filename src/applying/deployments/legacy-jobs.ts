/**
 * Compatibility for Compose services that 0.1.0 declared as ordinary deployments and later releases declare
 * as jobs. Converting such a service would run it again, so the service becomes a job only when its template
 * changes.
 */
import { hasSecrets } from "../../model/container/secret-file.ts";
import { deploymentsIn } from "../../model/deployment/declaration.ts";
import { ignoreNotFound } from "../../model/problems/problem.ts";
import { deploymentName, type ContainerTemplate, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { Declared } from "../declared.ts";

/**
 * Returns the specs to apply. A service that Muster 0.1.0 declared, and that has not changed since, keeps its
 * 0.1.0 spec.
 */
export function specsForFleet(
  client: MusterClient,
  { declarations, composed }: Declared,
): Promise<readonly DeploymentSpec[]> {
  return Promise.all(
    deploymentsIn(declarations).map(async (spec) => {
      const plain = composed?.beforeJobs.find((one) => deploymentName(one) === deploymentName(spec));
      return (plain && (await storedFormOf(client, plain))) ?? spec;
    }),
  );
}

/**
 * Returns the 0.1.0 variant of `plain` (the service's spec as a non-job) whose template matches the running
 * deployment. Returns undefined if none matches, or if the deployment is already a job.
 */
async function storedFormOf(
  client: MusterClient,
  plain: DeploymentSpec,
): Promise<DeploymentSpec | undefined> {
  const view = await client.inspect(plain).catch(ignoreNotFound);
  if (view?.status !== "active" || workloadOf(view.spec).kind === "job") return undefined;
  for (const form of [plain, legacyFormOf(plain, "timeoutMs"), legacyFormOf(plain, "periodMs")]) {
    const { template } = hasSecrets(form.template) ? await client.sealed(form) : form;
    if (templateHashOf(template) === templateHashOf(view.spec.template)) return form;
  }
  return undefined;
}

/**
 * Converts a spec to the form that Muster 0.1.0 produced. That release ignored `mode: host` on ports. If a
 * health check's timeout exceeded its interval, 0.1.0 set both to the same value: the timeout if the file
 * specified one, and otherwise the interval. `duration` selects which value to use.
 */
function legacyFormOf(spec: DeploymentSpec, duration: "timeoutMs" | "periodMs"): DeploymentSpec {
  const containers = spec.template.containers.map((container): ContainerTemplate => {
    const ports = container.ports.map(({ direct: _direct, ...port }) => port);
    const { readiness: probe } = container.probes;
    if (probe === undefined || probe.timeoutMs <= probe.periodMs) return { ...container, ports };
    const readiness = { ...probe, periodMs: probe[duration], timeoutMs: probe[duration] };
    return { ...container, ports, probes: { ...container.probes, readiness } };
  });
  return { ...spec, template: { ...spec.template, containers } };
}
