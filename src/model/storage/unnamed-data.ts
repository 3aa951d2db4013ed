/** Unnamed data: the files in a `VOLUME` of an image for which the template has no mount. */
import type { PromiseView } from "../views.ts";

export type UnnamedDataHolder = Pick<PromiseView, "namespace" | "name" | "replica" | "unnamedData">;

export interface UnnamedDataReport {
  /** The replicas that have unnamed data. */
  readonly holders: readonly UnnamedDataHolder[];
  /** The names of the live machines that did not respond. */
  readonly unchecked: readonly string[];
}
