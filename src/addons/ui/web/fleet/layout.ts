/** The columns of the matrix: one for each machine while they fit, then one for each zone, then one for all. */
import { counted } from "../../../../format/counting.ts";
import { byName } from "../../picture/deployment-row.ts";
import type { MachineRow } from "../../picture/sight.ts";

export type Columned = Pick<MachineRow, "name" | "zone">;

export interface Column<Machine = MachineRow> {
  readonly name: string;
  /** `at` is the machine's place among a row's cells. */
  readonly members: readonly { readonly at: number; readonly machine: Machine }[];
}

export interface Layout<Machine = MachineRow> {
  readonly by: "machine" | "zone" | "fleet";
  /** With `many`, names stand upright. */
  readonly width: "few" | "several" | "many";
  readonly columns: readonly Column<Machine>[];
  /** The heads of the columns show what each machine uses. */
  readonly hasMeters: boolean;
}

export function layoutOf<Machine extends Columned>(
  machines: readonly Machine[],
  isNarrow: boolean,
): Layout<Machine> {
  const columnsMax = isNarrow ? 5 : 40;
  const members = machines.map((machine, at) => ({ at, machine }));
  if (machines.length <= columnsMax)
    return laidOut(
      "machine",
      members.map((one) => ({ name: one.machine.name, members: [one] })),
    );
  const zones = [...Map.groupBy(members, ({ machine }) => machine.zone)]
    .toSorted(([a], [b]) => byName(a, b))
    .map(([zone, members]) => ({ name: zone === "" ? "no zone" : zone, members }));
  if (zones.length > 1 && zones.length <= columnsMax) return laidOut("zone", zones);
  return laidOut("fleet", [{ name: counted(machines.length, "machine"), members }]);
}

function laidOut<Machine>(by: Layout["by"], columns: readonly Column<Machine>[]): Layout<Machine> {
  const width = columns.length > 10 ? "many" : columns.length > 5 ? "several" : "few";
  return { by, width, columns, hasMeters: by === "machine" && width !== "many" };
}
