/** Describes the resyncs of replicated volumes that a drain waits for. */
import { formatBytes } from "../../format/bytes.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { PromiseView } from "../../model/views.ts";
import type { Held } from "./drained.ts";
import { formatReplicaName } from "../../format/volume-names.ts";

/** Returns one line for each of the `going` replicas that has a resync. Only a primary's node knows the progress. */
export async function describeResyncs(
  going: readonly Held[],
  deployments: readonly ListedDeployment[],
  promisesOn: (node: string) => Promise<readonly PromiseView[]>,
): Promise<readonly string[]> {
  const lines: string[] = [];
  const promises = new Map<string, readonly PromiseView[]>();
  for (const view of deployments.filter(isKnown))
    for (const { replica, copies } of view.copies ?? []) {
      const name = `${deploymentName(view)}/${replica}`;
      const shown = formatReplicaName(deploymentName(view), replica);
      const source = copies.find(({ isPrimary }) => isPrimary)?.node;
      const target = copies.find(({ state }) => state === "syncing");
      if (source === undefined || target === undefined || !going.some((held) => held.replica === shown))
        continue;
      if (!promises.has(source)) promises.set(source, await promisesOn(source));
      const resync = promises
        .get(source)
        ?.find((one) => `${deploymentName(one)}/${one.replica}` === name && one.resync !== undefined)?.resync;
      const progress =
        resync === undefined
          ? ""
          : ` (${Math.floor((100 * resync.comparedBytes) / resync.sizeBytes)}% of ${formatBytes(resync.sizeBytes)} compared, ${formatBytes(resync.sentBytes)} sent)`;
      lines.push(`${shown} is syncing to ${target.nodeName}${progress}`);
    }
  return lines;
}
