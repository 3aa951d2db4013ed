/** The accepted changes that a merge or a disk rollback has discarded, until a user has dealt with them. */
import { canonicalJson } from "../canonical-json.ts";
import type { Cause } from "../causes/cause.ts";
import type { DeploymentSpec } from "../deployment/spec.ts";
import { checksum } from "../deployment/template-document.ts";
import type { Advice } from "../problems/advice.ts";

export interface Conflict {
  /** Wall-clock time of the event that records the conflict, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly cause: Cause;
  /** The commands that apply the discarded change again. */
  readonly helps: readonly Advice[];
}

/**
 * A change that is lost with its lineage, and is no part of the spec that the lineage hands over. `atMs` is the time
 * of its event there, by which the winner recognizes a change that it has too.
 */
export interface LostChange extends Conflict {
  /** Nothing is lost if the winner has this spec, as its own or as its held update. See `specChecksumOf`. */
  readonly specChecksum?: string;
  /** Nothing is lost if the winner's updates are in this state. */
  readonly isPaused?: boolean;
}

/** Covers the whole spec. The template hash omits fields such as `replicas` and a document's content. */
export function specChecksumOf(spec: DeploymentSpec): string {
  return checksum(canonicalJson(spec));
}

/** Returns `NAMESPACE/NAME` from the subject of the warning `discarded-change`, such as `the store shop/web`. */
export function objectNameOf(subject: string): string {
  return subject.replace(/^the \w+ /, "");
}
