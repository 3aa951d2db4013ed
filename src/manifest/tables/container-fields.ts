/** The fields of one container. Its name has no row: where the container stands decides whether it needs one. */
import type { ContainerTemplate } from "../../model/spec.ts";
import { attachmentFields } from "./container/attachment-fields.ts";
import { confinementFields } from "./container/confinement-fields.ts";
import { lifecycleFields } from "./container/lifecycle-fields.ts";
import { programFields } from "./container/program-fields.ts";
import type { Table } from "./field.ts";

/** A row that the compiler misses here goes into the file of its subject. */
export const containerFields: Table<Omit<ContainerTemplate, "name">> = {
  ...programFields,
  ...confinementFields,
  ...attachmentFields,
  ...lifecycleFields,
};
