/** Rewrites a node's list of namespaces. Releases up to 0.2.0 stored each entry as a pair of a name and a counter. */
import * as v from "valibot";
import { encode } from "../wire/encoding/codec.ts";
import { countSchema, nameSchema } from "../wire/schemas/scalars.ts";
import { namespaceOf } from "./directory-records.ts";
import { readable, type Rows } from "./migration.ts";

const key = "known-namespaces";
const pairsSchema = v.array(v.tuple([nameSchema, countSchema]));

export function rewriteNamespacePairs(rows: Rows): Rows {
  const bytes = rows.get(key);
  const pairs = bytes && readable(pairsSchema, bytes);
  if (pairs === undefined) return rows;
  return new Map(rows).set(key, encode(pairs.map(([name, version]) => namespaceOf(name, version))));
}
