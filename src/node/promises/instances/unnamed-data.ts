/**
 * Finds a local replica's unnamed data: files written to volumes that its image declares but its spec does
 * not mount. That data is lost when the replica is replaced (model/storage/unnamed-data.ts).
 */
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import { unnamedPathsMax, type UnnamedDataHolder } from "../../../model/storage/unnamed-data.ts";
import type { ContainerRuntime } from "../../../ports/container-runtime.ts";

export type UnnamedDataRuntime = Pick<ContainerRuntime, "writtenVolumes">;

/**
 * Returns the paths at which a replica has unnamed data. Skips jobs, one-off runs, init containers and
 * finished replicas, because their files are never read again.
 */
export async function unnamedDataOf(
  runtime: UnnamedDataRuntime,
  { terms, report, containers }: PromiseEntryView,
): Promise<UnnamedDataHolder> {
  const { namespace, name, replica, run, template } = terms;
  const isLasting =
    run === undefined &&
    template.oneOff === undefined &&
    !["completed", "stopping", "stopped"].includes(report.phase);
  const paths = await Promise.all(
    containers.flatMap(({ id, isInit }) => (isLasting && !isInit ? runtime.writtenVolumes(id) : [])),
  );
  const unnamedData = [...new Set(paths.flat())].slice(0, unnamedPathsMax);
  return { namespace, name, replica, ...(unnamedData.length === 0 ? {} : { unnamedData }) };
}
