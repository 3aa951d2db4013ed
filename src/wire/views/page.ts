/** The schema entries of `Page`. */
import * as v from "valibot";

export const pageEntries = { next: v.exactOptional(v.string()), coverage: v.exactOptional(v.number()) };
