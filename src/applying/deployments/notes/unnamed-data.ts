/** Builds the warnings about files in unnamed volumes that an apply deletes with their replicas. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { findUnnamedData } from "../../../client/queries/unnamed-data.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { unnamedDataWarning } from "../../../model/storage/unnamed-data.ts";
import type { DeploymentView } from "../../../model/views.ts";

/** `removed` has views with only the replicas that go away. Returns a warning for each affected deployment's name. */
export async function unnamedDataWarnings(
  client: MusterClient,
  removed: readonly DeploymentView[],
): Promise<ReadonlyMap<string, string>> {
  const { holders, unchecked } = await findUnnamedData(client, removed);
  return new Map(
    removed.flatMap((view) => {
      const name = deploymentName(view);
      const warning = unnamedDataWarning("this change", {
        holders: holders.filter((one) => deploymentName(one) === name),
        unchecked: unchecked.filter((node) => view.replicas.some(({ nodeName }) => nodeName === node)),
      });
      return warning === undefined ? [] : [[name, warning] as const];
    }),
  );
}
