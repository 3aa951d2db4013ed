/** Writes the stored text of causes. */
import type { Advised } from "../problems/advice.ts";
import { rowOf, type CauseCode, type StoredTemplate } from "./table.ts";
import { fill, type FieldsOf, type Values } from "./template.ts";

declare const brand: unique symbol;
/** The stored text of a cause. The brand keeps free strings out of histories, reports and refusals. */
export type Cause = string & { readonly [brand]: true };

export type CauseFields<Code extends CauseCode> = FieldsOf<StoredTemplate<Code>, Cause>;

export function causeText<Code extends CauseCode>(
  code: Code,
  ...fields: object extends CauseFields<Code> ? [CauseFields<Code>?] : [CauseFields<Code>]
): Cause;
export function causeText(code: CauseCode, fields: Values = {}): Cause {
  return asCause(fill(rowOf(code).stored, fields));
}

export type AdviceCause = Advised & { readonly next: Cause };

/** Returns the hint that a cause gives around one suggested command. */
export function adviceCause(
  code: "list-versions" | "set-place" | "set-scale" | "stop-first",
  command: Advised,
): AdviceCause {
  return { ...command, next: causeText(code, { command: command.next }) };
}

export function joinCauses(causes: readonly Cause[], separator: "; " | ": " = "; "): Cause {
  return asCause(causes.join(separator));
}

export function truncateCause(cause: Cause, lengthMax: number): Cause {
  return asCause(cause.slice(0, lengthMax));
}

/**
 * Accepts a text that the table did not write here: one from a peer or from disk, or an error message that
 * is stored without a prefix. `test/message-rules.test.ts` lists the callers.
 */
export function asCause(text: string): Cause {
  return text as Cause;
}
