/** Applies `expand: true` to a container's variables, arguments and exec probes. */
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { expander, ExpansionError, type ExpansionValue } from "../../../model/container/expansion.ts";
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import type { Image } from "../../../model/images/image.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import { resolveVariable } from "./config-files.ts";
import { argumentsOf, hostnameOf } from "./container-spec.ts";

export interface ExpansionContext {
  readonly terms: PromiseTerms;
  readonly seal: FileSeal;
  readonly nodeName: string;
  readonly nodeAddress: string;
  /** The IPv4 address of the replica's network endpoint. */
  readonly address: string | undefined;
}

function builtInValues({
  terms,
  nodeName,
  nodeAddress,
  address,
}: ExpansionContext): ReadonlyMap<string, string> {
  const { networkMode } = terms.template;
  const ownAddress = networkMode === "none" || address === undefined ? "127.0.0.1" : address;
  return new Map([
    ["MUSTER_REPLICA", String(terms.run?.completion ?? terms.replica)],
    ["MUSTER_HOSTNAME", hostnameOf(terms, networkMode === "host" ? nodeName : undefined)],
    ["MUSTER_ADDRESS", networkMode === "host" ? nodeAddress : ownAddress],
    ["MUSTER_INSTANCE", terms.id],
    ["MUSTER_NODE", nodeName],
    ["MUSTER_NODE_ADDRESS", nodeAddress],
  ]);
}

export function expanderOf(
  { env }: ContainerTemplate,
  context: ExpansionContext,
): ReturnType<typeof expander> {
  const builtIn = builtInValues(context);
  return expander((name): ExpansionValue | undefined => {
    const text = builtIn.get(name);
    if (text !== undefined) return { text, isSecret: false };
    const value = Object.hasOwn(env, name) ? env[name] : undefined;
    return typeof value === "object"
      ? resolveVariable(value, context.terms.template, context.seal)
      : undefined;
  });
}

/** Returns the container with its literal variables and its arguments expanded. Throws ExpansionError. */
export function expandedContainer(
  container: ContainerTemplate,
  image: Image,
  context: ExpansionContext,
): ContainerTemplate {
  const expand = expanderOf(container, context);
  const secrets = new Set<string | undefined>();
  const argument = (source: string): string => {
    const { text, isSecret } = expand(source, "an argument");
    if (isSecret) secrets.add(text);
    return text;
  };
  const env = Object.entries(container.env).map(
    ([name, value]) =>
      [name, typeof value === "string" ? expand(value, `the variable ${name}`).text : value] as const,
  );
  const expanded = {
    ...container,
    env: Object.fromEntries(env),
    ...omitUndefined({
      entrypoint: container.entrypoint?.map(argument),
      command: container.command?.map(argument),
    }),
  };
  if (secrets.has(argumentsOf(expanded, image)[0]))
    throw new ExpansionError(
      "the name of the program cannot contain a secret, because error messages quote it: start the program from a shell",
    );
  return expanded;
}
