/** The node that a restored fleet records for data that only a backup can bring. */
import type { NodeId } from "../ids.ts";

/** Stands for the machine of a replica that had no data yet, or of any replica of an `everywhere` deployment. */
export const unknownDataNode: NodeId = "f".repeat(32);
