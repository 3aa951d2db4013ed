/** The messages that validation collects, and the position from which a check reports them. */
import type { PathKey } from "../../manifest/field-path.ts";
import type { FieldMessage } from "../object.ts";

export interface Findings {
  readonly errors: FieldMessage[];
  readonly unknownFields: FieldMessage[];
  readonly notes: FieldMessage[];
}

/** The most errors, and the most unknown fields, that are reported for one object. */
export const messagesMax = 100;

/** Reports an error at a path that is relative to the value being checked. */
export type Refuse = (path: readonly PathKey[], message: string) => void;

export function refuseAt({ errors }: Findings, base: readonly PathKey[]): Refuse {
  return (path, message) => {
    if (errors.length < messagesMax) errors.push({ path: [...base, ...path], message });
  };
}
