/** Spec versions for optimistic concurrency: a write can name the version on which it is based. */
import {
  areSameDependencies,
  parseDependencies,
  formatDependencies,
  type Dependencies,
} from "./start-order.ts";
import { isEverywhere, parsePlaceText, placeText } from "../scheduling/constraints.ts";
import { formatReach, reachChanges, type Reach } from "../network/reach.ts";
import { programsDigestOf, tagDigestOf, type Programs } from "./programs.ts";
import type { DeploymentView } from "../views.ts";
import { formatScale } from "./autoscaling.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { formatSleep, sleepModes, type SleepPolicy } from "./sleep.ts";
import { unhashedDigestOf } from "./template-document.ts";
import type { ReplicaTemplate, Scale } from "./spec.ts";
import type { Place } from "../scheduling/place.ts";

/**
 * Returns the template hash for a rolling restart. Replicas are replaced only when the hash changes, so a
 * restart appends `+` and the version number to the unchanged template's hash.
 */
export function restartedHash(templateHash: string, declaration: number): string {
  return `${baseHash(templateHash)}+${declaration}`;
}

/** Returns the version number that `restartedHash` appended to a hash, or 0 if there is none. */
export function numberInHash(templateHash: string): number {
  return Number(/\+(\d+)/.exec(templateHash)?.[1] ?? 0);
}

const strayMark = "+stray";

/**
 * Returns the template hash for a replica that started with a different image digest than its version pins.
 * The hash differs from the version's, so an update treats the replica as outdated.
 */
export function strayHash(templateHash: string): string {
  return `${templateHash}${strayMark}`;
}

/** Returns the hash without the suffix that `strayHash` adds. */
export function awardedHash(templateHash: string): string {
  return templateHash.endsWith(strayMark) ? templateHash.slice(0, -strayMark.length) : templateHash;
}

/** Returns the template's own hash, without the restart suffix. */
export function baseHash(templateHash: string): string {
  return templateHash.split("+", 1)[0] ?? "";
}

const digestLength = 64;

/** Returns the hash of an earlier version after its volumes were converted. It only has to differ from all others. */
export function convertedHash(templateHash: string, declaration: number): string {
  return `${declaration}${unconvertedHash(templateHash)}`;
}

/** Returns the hash that a version had before `convertedHash`. Its replicas' logs still have that hash. */
export function unconvertedHash(templateHash: string): string {
  return templateHash.slice(Math.max(0, baseHash(templateHash).length - digestLength));
}

export interface SpecVersion extends Omit<Reach, "aliasMaps" | "allowPorts" | "exposure"> {
  readonly templateHash: string;
  readonly replicas: number;
  /** Stands for `aliasMaps`, `allowPorts` and `exposure`, which may be too long for a header. */
  readonly reachDigest?: string;
  readonly scale?: Scale;
  readonly sleep?: SleepPolicy;
  readonly after?: Dependencies;
  readonly place?: Place;
  readonly programsDigest?: string;
  /** See `unhashedDigestOf`. */
  readonly documentDigest?: string;
}

/** A full spec has `programs` and the document instead of their digests. */
type Compared = SpecVersion & Reach & { readonly programs?: Programs; readonly template?: ReplicaTemplate };

function documentIn({ documentDigest, template }: Compared): string | undefined {
  return documentDigest ?? (template && unhashedDigestOf(template));
}

function digestIn({ programsDigest, programs }: Compared): string | undefined {
  return programsDigest ?? programsDigestOf(programs);
}

/** Returns the part of a version that covers aliases and callers. */
export function reachVersionOf(
  given: Reach & Pick<SpecVersion, "reachDigest">,
): Pick<SpecVersion, "allow" | "private" | "aliases" | "reachDigest"> {
  const { allow, aliases, aliasMaps = [], allowPorts = [], exposure = {} } = given;
  // A `kept` port has the version that it had before the upgrade.
  const stated = Object.entries(exposure).flatMap((entry) => (entry[1] === "kept" ? [] : entry.join()));
  const reachDigest =
    aliasMaps.length + allowPorts.length + stated.length === 0
      ? given.reachDigest
      : tagDigestOf(JSON.stringify(formatReach({ aliasMaps, allowPorts })) + stated.toSorted().join());
  return omitUndefined({ allow, private: given.private, aliases, reachDigest });
}

/**
 * Returns whether the replica count is determined by the number of nodes or by autoscaling. The declared
 * count then only says whether the deployment is stopped (0).
 */
export function hasDynamicReplicaCount({ place, scale }: Pick<SpecVersion, "place" | "scale">): boolean {
  return isEverywhere(place) || scale !== undefined;
}

export function isSameVersion(one: Compared, other: Compared): boolean {
  return (
    one.templateHash === other.templateHash &&
    (one.replicas === other.replicas || (hasDynamicReplicaCount(one) && one.replicas * other.replicas > 0)) &&
    formatScale(one.scale) === formatScale(other.scale) &&
    formatSleep(one.sleep) === formatSleep(other.sleep) &&
    reachChanges(reachVersionOf(one), reachVersionOf(other)).length === 0 &&
    reachVersionOf(one).reachDigest === reachVersionOf(other).reachDigest &&
    areSameDependencies(one.after, other.after) &&
    placeText(one.place) === placeText(other.place) &&
    documentIn(one) === documentIn(other) &&
    digestIn(one) === digestIn(other)
  );
}

/** Returns the version as an entity tag for ETag and If-Match (RFC 9110, section 8.8.3). */
export function versionTag({ spec, templateHash }: DeploymentView): string {
  const { allow = [], aliases = [], after, scale, sleep } = spec;
  // An autoscaling step does not count as a new version.
  const replicas =
    scale === undefined
      ? spec.replicas
      : [Math.min(1, spec.replicas), scale.min, scale.max, scale.cpuPercent].join(":");
  const { reachDigest } = reachVersionOf(spec);
  const mark = `${reachDigest === undefined ? "" : `&${reachDigest}`}${spec.private === true ? "!" : ""}`;
  const callers = allow.length === 0 ? [] : [allow.join()];
  const order = after === undefined ? "" : `;${formatDependencies(after)}`;
  const others = aliases.length === 0 ? "" : `~${aliases.join()}`;
  const place = spec.place === undefined ? "" : `|${placeText(spec.place)}`;
  const programs = spec.programs === undefined ? "" : `@${programsDigestOf(spec.programs)}`;
  const unhashed = unhashedDigestOf(spec.template);
  const document = unhashed === undefined ? "" : `#${unhashed}`;
  const policy = sleep === undefined ? "" : `^${sleep.mode}:${sleep.idleMs}:${sleep.waitMs}`;
  return `"${[replicas, templateHash, ...callers].join("-")}${order}${others}${mark}${place}${programs}${document}${policy}"`;
}

/** The inverse of `versionTag`. Returns undefined for an invalid tag. */
export function parseVersionTag(tag: string): SpecVersion | undefined {
  const [
    ,
    replicas,
    min,
    max,
    cpuPercent,
    templateHash,
    allow,
    order,
    aliases,
    reachDigest,
    mark,
    place,
    programsDigest,
    documentDigest,
    ...policy
  ] =
    /^"(\d{1,9})(?::([1-9]\d{0,4}):([1-9]\d{0,4}):([1-9]\d{0,3}))?-([0-9a-f]{1,110}(?:\+\d{1,16})?)(?:-([a-z0-9/*,-]{1,16384}))?(?:;([a-z0-9/,=-]{1,16384}))?(?:~([a-z0-9_.,-]{1,16384}))?(?:&([0-9a-f]{16}))?(!)?(?:\|([A-Za-z0-9_.,/!=|:*-]{1,16384}))?(?:@([0-9a-f]{16}))?(?:#([0-9a-f]{16}))?(?:\^(stop|freeze):([1-9]\d{0,9}):([1-9]\d{0,9}))?"$/.exec(
      tag,
    ) ?? [];
  const after = order === undefined ? undefined : parseDependencies(order);
  if (replicas === undefined || templateHash === undefined || (order !== undefined && after === undefined))
    return undefined;
  const [modeText, idleMs, waitMs] = policy;
  const mode = sleepModes.find((one) => one === modeText);
  return {
    templateHash,
    replicas: Number(replicas),
    ...(min === undefined
      ? {}
      : { scale: { min: Number(min), max: Number(max), cpuPercent: Number(cpuPercent) } }),
    ...(mode === undefined ? {} : { sleep: { mode, idleMs: Number(idleMs), waitMs: Number(waitMs) } }),
    ...(allow === undefined ? {} : { allow: allow.split(",") }),
    ...(mark === undefined ? {} : { private: true }),
    ...(aliases === undefined ? {} : { aliases: aliases.split(",") }),
    ...omitUndefined({ after, reachDigest }),
    ...(place === undefined ? {} : { place: parsePlaceText(place) }),
    ...omitUndefined({ programsDigest, documentDigest }),
  };
}
