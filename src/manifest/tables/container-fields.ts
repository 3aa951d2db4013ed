/**
 * The field table of a container. `name` has no row, because whether it is required depends on where the
 * container is declared.
 */
import type { ContainerTemplate } from "../../model/deployment/spec.ts";
import { attachmentFields } from "./container/attachment-fields.ts";
import { confinementFields } from "./container/security-and-limit-fields.ts";
import { lifecycleFields } from "./container/lifecycle-fields.ts";
import { programFields } from "./container/program-fields.ts";
import type { Table } from "./field.ts";

/** If the compiler reports a missing row, add it to the matching file in container/. */
export const containerFields: Table<Omit<ContainerTemplate, "name">> = {
  ...programFields,
  ...confinementFields,
  ...attachmentFields,
  ...lifecycleFields,
};
