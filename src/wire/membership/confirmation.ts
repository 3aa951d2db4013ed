/** The schema of the confirmation that the lost machines are off, on disk and between nodes. */
import * as v from "valibot";
import { countSchema, idSchema, textSchema } from "../schemas/scalars.ts";

/** The higher `serial` is newer. A confirmation that has ended has no machines. */
export const confirmationSchema = v.object({
  serial: countSchema,
  off: v.pipe(v.array(v.object({ id: idSchema, name: textSchema })), v.maxLength(16_384), v.readonly()),
});

export type Confirmation = v.InferOutput<typeof confirmationSchema>;
