/** The schema of a witness list, on disk and in responses. */
import * as v from "valibot";
import { witnessStates } from "../../model/fleet/witness.ts";
import { idSchema, textSchema } from "../schemas/scalars.ts";

export const witnessListSchema = v.pipe(
  v.array(v.object({ id: idSchema, name: textSchema, state: v.picklist(witnessStates) })),
  v.maxLength(64),
);
