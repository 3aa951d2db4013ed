/**
 * Chooses the columns of the web dashboard's deployment-by-node matrix: one per node if they fit, otherwise
 * one per zone, otherwise a single column.
 */
import { counted } from "../../../../format/counting.ts";
import { byName } from "../../state/deployment-row.ts";
import type { NodeRow } from "../../state/view-model.ts";

export type Columned = Pick<NodeRow, "name" | "zone">;

export interface Column<Machine = NodeRow> {
  readonly name: string;
  /** `at` is the node's index in a row's cells. */
  readonly members: readonly { readonly at: number; readonly machine: Machine }[];
}

export interface Layout<Machine = NodeRow> {
  readonly by: "machine" | "zone" | "fleet";
  /** With `many`, the column names are written vertically. */
  readonly width: "few" | "several" | "many";
  readonly columns: readonly Column<Machine>[];
  /** Whether the column headers show each node's usage. */
  readonly hasMeters: boolean;
}

/** `nodeCount` exceeds the number of `machines` if the connected node has a partial view. */
export function layoutOf<Machine extends Columned>(
  machines: readonly Machine[],
  isNarrow: boolean,
  nodeCount = machines.length,
): Layout<Machine> {
  const columnsMax = isNarrow ? 5 : 40;
  const members = machines.map((machine, at) => ({ at, machine }));
  const single = laidOut("fleet", [{ name: counted(nodeCount, "node"), members }]);
  if (nodeCount > machines.length) return single;
  // A phone's columns share about 20 characters, and truncated names often look alike.
  const fit = (columns: readonly { readonly name: string }[]): boolean =>
    columns.length <= columnsMax &&
    (!isNarrow || columns.every(({ name }) => name.length * columns.length <= 20));
  if (fit(machines))
    return laidOut(
      "machine",
      members.map((one) => ({ name: one.machine.name, members: [one] })),
    );
  const zones = [...Map.groupBy(members, ({ machine }) => machine.zone)]
    .toSorted(([a], [b]) => byName(a, b))
    .map(([zone, members]) => ({ name: zone === "" ? "no zone" : zone, members }));
  if (zones.length > 1 && fit(zones)) return laidOut("zone", zones);
  return single;
}

function laidOut<Machine>(by: Layout["by"], columns: readonly Column<Machine>[]): Layout<Machine> {
  const width = columns.length > 10 ? "many" : columns.length > 5 ? "several" : "few";
  return { by, width, columns, hasMeters: by === "machine" && width !== "many" };
}
