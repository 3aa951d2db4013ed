/** Limits on a translation. Each spec has its own copy of shared objects, so a small file can give large specs. */
import type { Service } from "kubernetes-types/core/v1";
import type { NetworkPolicy } from "kubernetes-types/networking/v1";
import { selectedByPolicy } from "./network/policies.ts";
import { selectedByService } from "./network/services.ts";
import type { ObjectIndex } from "./object-index.ts";
import type { TranslatedWorkload } from "./translation.ts";
import type { Workload } from "./workload.ts";
import { selectedByBudget } from "./disruption-budgets.ts";

const selectionsMax = 20_000;
const specLengthMax = 64 * 2 ** 20;
const refusalsMax = 20;

/** Returns whether the Services and policies select too many workloads in total, and reports that error. */
export function selectsTooMany(index: ObjectIndex): boolean {
  let count = 0;
  for (const root of index.roots) {
    if (root.object.kind === "Service") count += selectedByService(root.as<Service>(), index).length;
    if (root.object.kind === "NetworkPolicy")
      count += selectedByPolicy(root.as<NetworkPolicy>(), index).length;
    if (root.object.kind === "PodDisruptionBudget") count += selectedByBudget(root.as(), index).length;
    if (count <= selectionsMax) continue;
    root.error(
      `the Services and policies of this namespace select more than ${selectionsMax} workloads in total: narrow their selectors`,
    );
    return true;
  }
  return false;
}

export class Budget {
  #specLength = 0;
  #refusals = 0;

  /** Counts one workload. Returns false if the translation must end, which always follows an error. */
  spend({ root }: Workload, translated: TranslatedWorkload | undefined): boolean {
    if (translated === undefined) return ++this.#refusals < refusalsMax;
    this.#specLength += JSON.stringify(translated.spec).length;
    if (this.#specLength <= specLengthMax) return true;
    root.error(
      `the workloads of this namespace take more than ${specLengthMax / 2 ** 20} MiB with their ConfigMaps and Secrets: move large files into an image`,
    );
    return false;
  }
}
