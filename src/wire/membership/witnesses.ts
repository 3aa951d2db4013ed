/** The schemas of a witness list and of a reservation, on disk and in responses. */
import * as v from "valibot";
import { witnessStates } from "../../model/fleet/witness.ts";
import { groupIdSchema, idSchema, textSchema } from "../schemas/scalars.ts";

export const witnessListSchema = v.pipe(
  v.array(v.object({ id: idSchema, name: textSchema, state: v.picklist(witnessStates) })),
  v.maxLength(64),
);

export const reservationSchema = v.object({
  group: groupIdSchema,
  voters: v.pipe(v.array(idSchema), v.maxLength(64), v.readonly()),
});
