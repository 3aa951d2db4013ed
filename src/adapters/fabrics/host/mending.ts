/** Parts of the network are mended one after the other, and one that fails keeps no other from it. */
import { errorMessage } from "../../../model/error-message.ts";

/** Puts one part right, and says in words for people what was wrong with it. */
export type Mend = () => readonly string[] | Promise<readonly string[]>;

export class PartlyMendedError extends Error {
  /** Of the parts that did not fail. */
  readonly repairs: readonly string[];

  constructor(failures: readonly unknown[], repairs: readonly string[]) {
    super([...new Set(failures.map(errorMessage))].join("; "), { cause: failures[0] });
    this.repairs = repairs;
  }
}

/** Throws PartlyMendedError after the last part when any has failed. */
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
