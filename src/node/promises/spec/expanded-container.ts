/** Applies `envFrom` and `expand: true` to a container's variables, arguments and exec probes. */
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { expander, ExpansionError, type ExpansionValue } from "../../../model/container/expansion.ts";
import type { ContainerTemplate, Resources } from "../../../model/deployment/spec.ts";
import type { Image } from "../../../model/images/image.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import { resolveVariable } from "./config-files.ts";
import { argumentsOf, hostnameOf } from "./container-spec.ts";
import { entriesOf } from "../../../model/storage/config-set.ts";

export interface ExpansionContext {
  readonly terms: PromiseTerms;
  readonly seal: FileSeal;
  readonly nodeName: string;
  readonly nodeAddress: string;
  readonly capacity: Resources;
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

/** Returns the value of a name such as `MUSTER_NODE_MEMORY/1024`, rounded up. */
function capacityValue(name: string, { cpuMillis, memoryBytes, diskBytes }: Resources): string | undefined {
  const [, resource = "", divisor = 1] = /^MUSTER_NODE_([A-Z]+)(?:\/([1-9]\d*))?$/.exec(name) ?? [];
  const amount = { MILLICPUS: cpuMillis, MEMORY: memoryBytes, DISK: diskBytes ?? 0 }[resource];
  return amount === undefined ? undefined : String(Math.ceil(amount / Number(divisor)));
}

/** Returns the expander for the texts of a config set, which may refer to the set's entries with `from`. */
export function setExpanderOf(
  set: string | undefined,
  context: ExpansionContext,
): ReturnType<typeof expander> {
  const { terms, seal, capacity } = context;
  const builtIn = builtInValues(context);
  const sources = new Map(entriesOf(terms.template, set).map(({ name, from }) => [name, from]));
  return expander((name) => {
    const [text, from] = [builtIn.get(name) ?? capacityValue(name, capacity), sources.get(name)];
    if (text !== undefined) return { text, isSecret: false };
    return from === undefined ? undefined : resolveVariable({ from }, terms.template, seal);
  });
}

function setVariablesOf(
  set: string | undefined,
  context: ExpansionContext,
): ReadonlyMap<string, ExpansionValue> {
  const expand = setExpanderOf(set, context);
  return new Map(
    entriesOf(context.terms.template, set).map(({ name, from, text = "" }) => [
      name,
      from !== undefined
        ? resolveVariable({ from }, context.terms.template, context.seal)
        : expand(text, `the variable ${name}`),
    ]),
  );
}

/** Returns the container with the current variables of `envFrom` in `env`. Throws ExpansionError. */
export function withSetVariables(container: ContainerTemplate, context: ExpansionContext): ContainerTemplate {
  const variables = [...setVariablesOf(container.envFrom, context)].map(([name, { text }]) => [name, text]);
  return { ...container, env: { ...Object.fromEntries(variables), ...container.env } };
}

export function expanderOf(
  { env, envFrom }: ContainerTemplate,
  context: ExpansionContext,
): ReturnType<typeof expander> {
  const builtIn = builtInValues(context);
  let ofSet: ReadonlyMap<string, ExpansionValue> | undefined;
  return expander((name): ExpansionValue | undefined => {
    const text = builtIn.get(name);
    if (text !== undefined) return { text, isSecret: false };
    const value = Object.hasOwn(env, name) ? env[name] : undefined;
    if (value === undefined) return (ofSet ??= setVariablesOf(envFrom, context)).get(name);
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
