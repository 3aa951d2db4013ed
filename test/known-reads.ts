/** A reader for tests that replace `find`, which serves the API's reads, and change the views that it returns. */
import type { DeploymentsApi } from "../src/api/deployments.ts";
import { isKnown, unknownProblem } from "../src/model/deployment/listed-deployment.ts";
import { ok, refused } from "../src/model/outcome.ts";

/** Returns an `inspect` bound to the current `find`, unaffected by a later replacement of `find`. */
export function knownReads(deployments: DeploymentsApi): DeploymentsApi["inspect"] {
  const find = deployments.find.bind(deployments);
  return async (key) => {
    const found = await find(key);
    if (!found.ok) return found;
    return isKnown(found.value) ? ok(found.value) : refused(unknownProblem(key));
  };
}
