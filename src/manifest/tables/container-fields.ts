/**
 * The table of a container's manifest fields (see field.ts). `name` has no row, because it is required for
 * some containers and optional for others.
 */
import type { ContainerTemplate } from "../../model/deployment/spec.ts";
import { attachmentFields } from "./container/attachment-fields.ts";
import { securityAndLimitFields } from "./container/security-and-limit-fields.ts";
import { lifecycleFields } from "./container/lifecycle-fields.ts";
import { programFields } from "./container/program-fields.ts";
import type { Table } from "./field.ts";

/**
 * Every field of `ContainerTemplate` needs a row. If the compiler reports a missing one, add it to the
 * matching file in container/.
 */
export const containerFields: Table<Omit<ContainerTemplate, "name">> = {
  ...programFields,
  ...securityAndLimitFields,
  ...attachmentFields,
  ...lifecycleFields,
};
