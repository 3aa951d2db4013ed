/** Schemas for the transfer of image blobs between nodes. */
import * as v from "valibot";
import { countSchema } from "../schemas/scalars.ts";

const digestSchema = v.pipe(v.string(), v.regex(/^sha256:[0-9a-f]{64}$/));

/** A stream of the raw bytes of a range. The stream ends early where the sender's copy ends. */
export const blobMethod = "image.blob";
export const blobRangeSchema = v.object({ digest: digestSchema, offset: countSchema, length: countSchema });
