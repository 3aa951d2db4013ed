/** Moves the `public` field of a manifest's ports to a spec's `exposure`, and back. */
import * as v from "valibot";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { exposureKey, isOnEveryAddress } from "../../model/network/exposure.ts";
import type { AliasPort, PortExposure } from "../../model/network/reach.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { parseFlag } from "../values/container.ts";
import type { StatedPort } from "../values/fields.ts";
import { field, parsedText } from "./text-schemas.ts";

export type StatedAliasPort = AliasPort & Pick<StatedPort, "public">;

type Publisher = Pick<DeploymentSpec, "template" | "aliasMaps" | "exposure">;

export const publicEntry = v.optional(
  field(parsedText("true or false", parseFlag), {
    type: "true or false",
    meaning:
      "Whether the published port admits every client, or only clients with a private address. Changing this field does not replace replicas.",
    example: "true",
    absent: "false, except for the ports 80 and 443",
  }),
);

/** Returns the spec with the `public` field that `publicOf` gives for each port, from its keys and its current field. */
function withPublic<Spec extends Publisher>(
  spec: Spec,
  publicOf: (keys: readonly string[], stated: boolean | undefined) => boolean | undefined,
): Spec {
  const restated = <Port extends Pick<StatedPort, "public" | "protocol">>(
    { public: stated, ...port }: Port,
    places: readonly StatedPort[],
  ): Omit<Port, "public"> => ({
    ...port,
    ...omitUndefined({ public: publicOf(places.filter(isOnEveryAddress).map(exposureKey), stated) }),
  });
  const containers = spec.template.containers.map((one) => ({
    ...one,
    ports: one.ports.map((port) => restated(port, [port])),
  }));
  const aliasMaps = spec.aliasMaps?.map((alias) => {
    const ports = alias.ports?.map((port) => {
      const { target: container, protocol, published: numbers = [] } = port;
      return restated(
        port,
        numbers.map((published) => ({ container, published, protocol })),
      );
    });
    return { ...alias, ...(ports && { ports }) };
  });
  return { ...spec, template: { ...spec.template, containers }, ...(aliasMaps && { aliasMaps }) };
}

/** Returns the spec with the statements in `exposure`, and the ports whose statements differ. */
export function withoutStatements<Spec extends Publisher>(stated: Spec): { spec: Spec; differing: string[] } {
  const exposure: Record<string, PortExposure> = {};
  const differing: string[] = [];
  const spec = withPublic(stated, (keys, isPublic) => {
    const entry = isPublic === true ? "public" : "private";
    for (const key of isPublic === undefined ? [] : keys)
      if ((exposure[key] ??= entry) !== entry) differing.push(key);
    return undefined;
  });
  return { spec: Object.keys(exposure).length === 0 ? spec : { ...spec, exposure }, differing };
}

/** The inverse of `withoutStatements`. A `kept` port has no statement, and neither has a list of ports that differ. */
export function withStatements(spec: DeploymentSpec): DeploymentSpec {
  return withPublic(spec, (keys) => {
    const [entry = "kept", ...others] = new Set(keys.map((key) => spec.exposure?.[key]));
    return entry === "kept" || others.length > 0 ? undefined : entry === "public";
  });
}
