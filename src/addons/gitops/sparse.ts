/**
 * A sparse checkout of only the files that the `path` parameter needs. Manifests can refer to files outside
 * `path`, so the commit is parsed after each fetch, and fetched again if the parser accessed a path that is
 * missing.
 */
import { join, normalize } from "node:path";
import { isCovered, neededPaths, outermost } from "../../applying/needed-paths.ts";
import type { RunContext } from "../addon.ts";
import { checkOut, type Checkout } from "./checkout.ts";
import { pathsOf, readCommit } from "./declarations.ts";

/** Maximum number of partial fetches before the whole commit is fetched. */
const partialFetchesMax = 6;

export function sparseCheckOut(
  running: Pick<RunContext, "self" | "values" | "signal">,
  exchange: string,
): (signal: AbortSignal) => Promise<Checkout> {
  const configuredPaths = outermost(
    pathsOf(running.values).map((path) => normalize(`${path}/`).slice(0, -1)),
  );
  let wanted = configuredPaths;
  let completeCommit: string | undefined;
  return async (signal) => {
    for (let fetches = 1; ; fetches++) {
      const checkout = await checkOut(exchange, signal, wanted).catch((error: unknown) => {
        // Reset to the configured paths. The fetch may have failed because a path that a manifest referred to
        // was too large, and the next commit may not need that path.
        [wanted, completeCommit] = [configuredPaths, undefined];
        throw error;
      });
      if (checkout.commit === completeCommit || configuredPaths.includes(".")) return checkout;
      const accessed = configuredPaths.map((path) => join(checkout.folder, path));
      // Errors are ignored here. The reconcile round parses the commit again and reports them.
      await readCommit(running, checkout.folder, (path) => accessed.push(path)).catch(() => {});
      const [needed, fetched] = [neededPaths(checkout.folder, accessed), new Set(wanted)];
      if (needed.every((path) => isCovered(path, fetched))) {
        [wanted, completeCommit] = [needed, checkout.commit];
        return checkout;
      }
      wanted = fetches < partialFetchesMax ? outermost([...wanted, ...needed]) : ["."];
    }
  };
}
