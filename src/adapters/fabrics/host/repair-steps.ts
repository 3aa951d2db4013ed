/** Sequential repair of network components, in which one failure does not block the other repairs. */
import { errorMessage } from "../../../model/error-message.ts";

/** Repairs one component, and returns a human-readable description of each repair. */
export type RepairStep = () => readonly string[] | Promise<readonly string[]>;

export class PartialRepairError extends Error {
  /** The repairs that succeeded. */
  readonly repairs: readonly string[];

  constructor(failures: readonly unknown[], repairs: readonly string[]) {
    super([...new Set(failures.map(errorMessage))].join("; "), { cause: failures[0] });
    this.repairs = repairs;
  }
}

/** Runs all repairs in order. If any failed, throws `PartialRepairError` at the end. */
export async function repairEach(parts: readonly RepairStep[]): Promise<readonly string[]> {
  const repairs: string[] = [];
  const failures: unknown[] = [];
  for (const repair of parts)
    try {
      repairs.push(...(await repair()));
    } catch (error) {
      failures.push(error);
      if (error instanceof PartialRepairError) repairs.push(...error.repairs);
    }
  if (failures.length > 0) throw new PartialRepairError(failures, repairs);
  return repairs;
}
