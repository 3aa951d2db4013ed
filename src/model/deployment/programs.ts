/**
 * The `programs` field: a deployment's settings for programs that use the API. The agent passes them on
 * without interpreting them.
 */
import type { DeploymentName } from "../ids.ts";
import type { Caller } from "../network/reach.ts";

export type Json = null | boolean | number | string | readonly Json[] | { readonly [key: string]: Json };

/** A map or a list for each program, keyed by its `NAMESPACE/NAME`. Keys are sorted at every depth. */
export type Programs = Readonly<Record<DeploymentName, Json>>;

export const programsMax = 16;
/**
 * Size limit for the whole field as JSON. The field is sent to every node on each change of the deployment's
 * replicas.
 */
export const programsBytesMax = 16 * 1024;
export const programsDepthMax = 16;

/** Qualifies a bare name with the namespace `muster`. */
export function programName(name: string): DeploymentName {
  return name.includes("/") ? name : `muster/${name}`;
}

/**
 * Returns the sorted callers from outside the deployment's namespace that may connect to the deployment.
 * Returns undefined if there are none.
 */
export function callersOf(spec: {
  readonly allow?: readonly Caller[];
  readonly programs?: Programs;
}): readonly Caller[] | undefined {
  const { allow, programs } = spec;
  return programs === undefined
    ? allow
    : [...new Set([...(allow ?? []), ...Object.keys(programs)])].toSorted();
}

/**
 * Describes a change as `programs muster/entrance`, or returns false if there is none. The text is stored in
 * histories.
 */
export function programsChange(before: Programs | undefined, after: Programs | undefined): string | false {
  const isSame = JSON.stringify(before) === JSON.stringify(after);
  return !isSame && `programs ${Object.keys(after ?? {}).join(", ") || "none"}`;
}

export function programsDigestOf(programs: Programs | undefined): string | undefined {
  return programs === undefined ? undefined : tagDigestOf(JSON.stringify(programs));
}

/**
 * Returns a 64-bit FNV-1a hash over code points, for the ETag. It detects edits, and is not cryptographic.
 */
export function tagDigestOf(text: string): string {
  let hash = 0xcbf29ce484222325n;
  for (const char of text)
    hash = BigInt.asUintN(64, (hash ^ BigInt(char.codePointAt(0) ?? 0)) * 0x100000001b3n);
  return hash.toString(16).padStart(16, "0");
}
