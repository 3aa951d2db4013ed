/**
 * Marks a database that has no record of its node's volumes, as releases before 0.5.0 wrote it. The node then looks
 * for its earlier volumes in the fleet's directory (node/containers/unrecorded-volumes.ts).
 */
import { encode } from "../wire/encoding/codec.ts";
import type { Rows } from "./migration.ts";

export function markUnrecordedVolumes(rows: Rows): Rows {
  return rows.has("volumes") ? rows : new Map(rows).set("examined-volume-owners", encode([]));
}
