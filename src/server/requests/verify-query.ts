/** The query of a history's verification. */
import * as v from "valibot";
import { closedObject } from "../../manifest/validation/check.ts";
import { parsedText } from "../../manifest/schemas/text-schemas.ts";
import { formatCheckpoint, parseCheckpoint } from "../../model/history/chain.ts";

export const verifyQuery = closedObject({
  against: v.exactOptional(v.pipe(parsedText("NUMBER:HASH", parseCheckpoint), v.transform(formatCheckpoint))),
});
