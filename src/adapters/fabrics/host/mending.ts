/** Sequential repair of network components, in which one failure does not block the other repairs. */
import { errorMessage } from "../../../model/error-message.ts";

/** Repairs one component, and returns a human-readable description of each repair. */
export type Mend = () => readonly string[] | Promise<readonly string[]>;

export class PartlyMendedError extends Error {
  /** The repairs that succeeded. */
  readonly repairs: readonly string[];

  constructor(failures: readonly unknown[], repairs: readonly string[]) {
    super([...new Set(failures.map(errorMessage))].join("; "), { cause: failures[0] });
    this.repairs = repairs;
  }
}

/** Runs all repairs in order. If any failed, throws PartlyMendedError at the end. */
export async function mendEach(parts: readonly Mend[]): Promise<readonly string[]> {
  const repairs: string[] = [];
  const failures: unknown[] = [];
  for (const mend of parts)
    try {
      repairs.push(...(await mend()));
    } catch (error) {
      failures.push(error);
      if (error instanceof PartlyMendedError) repairs.push(...error.repairs);
    }
  if (failures.length > 0) throw new PartlyMendedError(failures, repairs);
  return repairs;
}
