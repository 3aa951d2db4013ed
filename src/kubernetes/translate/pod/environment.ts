/**
 * A container's variables, and the `$(NAME)` references to them. References are resolved here in the order of
 * `env`. Only secrets and the values of a single replica are left to `expand`.
 */
import type { Container, EnvFromSource, EnvVar } from "kubernetes-types/core/v1";
import { reservedKeys } from "../../../manifest/field-path.ts";
import { envNamePattern, textLengthMax } from "../../../manifest/values/fields.ts";
import type { Draft, DraftMap } from "../draft.ts";
import { isEmpty, type Field } from "../field.ts";
import { digestOf } from "../names.ts";
import { noteOtherNamespaces } from "../network/other-namespaces.ts";
import type { Workload } from "../workload.ts";
import {
  completionIndexOf,
  fieldValue,
  literalOf,
  resourceValue,
  type Placeholder,
  type Text,
} from "./downward-api.ts";
import { dataReference, type DataEntry, type References } from "./references.ts";

const referencePattern = /(\$\$|\$\([^)]*\))/;
const serviceLinkPattern = /^\w+_(SERVICE_(HOST|PORT)|PORT_\d+_(TCP|UDP))/;

/** Returns the config that provides the whole text, if there is one. */
function configOf([first, ...rest]: Text = []): string | undefined {
  return typeof first === "object" && rest.length === 0 ? first.from : undefined;
}

/** Splits a text so that the items at odd positions are `$$` or `$(NAME)`. */
function tokensOf(text: string): readonly string[] {
  // Searching for references after the last parenthesis would take quadratic time.
  const end = text.lastIndexOf(")") + 1;
  const tokens = text.slice(0, end).split(referencePattern);
  return tokens.with(-1, `${tokens.at(-1)}${text.slice(end).split("$$").join("$")}`);
}

export class Environment {
  private readonly variables = new Map<string, Field<Text>>();
  /** Secrets that a variable refers to, and whose own variable is redefined later. */
  private readonly shadowed = new Map<string, Draft>();
  private readonly container: Field<Container>;
  private readonly workload: Workload;
  private readonly references: References;
  private readonly needsExpand: boolean;

  constructor(container: Field<Container>, workload: Workload, references: References) {
    this.container = container;
    this.workload = workload;
    this.references = references;
    for (const source of container.get("envFrom").items()) this.importAll(source);
    for (const variable of container.get("env").items()) {
      const name = variable.get("name").value ?? "";
      const text = this.valueOf(name, variable);
      if (text !== undefined) this.variables.set(name, variable.with(text));
    }
    const index = completionIndexOf(workload);
    if (index !== undefined && !this.variables.has("JOB_COMPLETION_INDEX"))
      this.variables.set("JOB_COMPLETION_INDEX", container.with(index));

    const probes = (["startupProbe", "readinessProbe", "livenessProbe"] as const).map((key) =>
      container.get(key).get("exec").get("command"),
    );
    const commands = [container.get("command"), container.get("args"), ...probes].flatMap((list) =>
      list.items(),
    );
    this.needsExpand =
      this.variables
        .values()
        .some(({ value = [] }) => literalOf(value) === undefined && configOf(value) === undefined) ||
      commands.some((argument) => literalOf(this.resolve(argument)) === undefined);
  }

  /** Returns the manifest fields for the variables and the command line. */
  fields(): DraftMap {
    const entrypoint = this.arguments(this.container.get("command"));
    const command = this.arguments(this.container.get("args"));
    const env = [...this.variables].map(([name, field]): [string, Draft] => {
      const from = configOf(field.value);
      return [name, field.map((text) => (from === undefined ? this.write(text) : { from }))];
    });
    return {
      entrypoint,
      command,
      env: Object.fromEntries([...env, ...this.shadowed]),
      expand: this.needsExpand || undefined,
    };
  }

  arguments(list: Field<string[]>): Draft {
    return isEmpty(list.value)
      ? undefined
      : list.with(list.items().map((item) => item.with(this.write(this.resolve(item)))));
  }

  /** Replaces the references to the variables that are defined so far. */
  resolve(field: Field<string>): Text {
    const parts: (string | Placeholder)[] = [];
    let length = 0;
    for (const [at, token] of tokensOf(field.value ?? "").entries()) {
      for (const part of at % 2 === 0 ? [token] : this.lookUp(token, field)) {
        length += typeof part === "string" ? part.length : part.variable.length + "$()".length;
        if (part !== "") parts.push(part);
      }
      if (length > textLengthMax)
        return (
          field.error(`is longer than ${textLengthMax} characters: mount it as a file from a ConfigMap`) ?? []
        );
    }
    noteOtherNamespaces(field, parts.map((part) => (typeof part === "string" ? part : "_0")).join(""));
    return parts;
  }

  private lookUp(token: string, origin: Field): Text {
    if (token === "$$") return ["$"];
    const name = token.slice(2, -1);
    const text = this.variables.get(name)?.value;
    if (text === undefined && serviceLinkPattern.test(name))
      origin.note(
        "refers to a Service variable such as NAME_SERVICE_HOST, which Muster does not set: use the Service's name and port",
      );
    return text ?? [token];
  }

  private write(text: Text): string {
    if (!this.needsExpand) return text.join("");
    return text
      .map((part) =>
        typeof part === "string" ? part.replaceAll(/\$(?=[$(]|$)/g, "$$$$") : `$(${this.variableOf(part)})`,
      )
      .join("");
  }

  private variableOf({ variable, from }: Placeholder): string {
    if (from === undefined || configOf(this.variables.get(variable)?.value) === from) return variable;
    const substitute = `${variable}_${digestOf(from)}`;
    this.shadowed.set(substitute, { from });
    return substitute;
  }

  private importAll(source: Field<EnvFromSource>): void {
    const [configMap, secret] = [source.get("configMapRef"), source.get("secretRef")];
    const prefix = source.get("prefix").value ?? "";
    for (const entry of this.references.entries(
      dataReference(secret.isSet ? "Secret" : "ConfigMap", secret.or(configMap)),
    )) {
      const name = `${prefix}${entry.key}`;
      if (entry.origin.path[0] === "binaryData") continue;
      if (!envNamePattern.test(name) || reservedKeys.has(name))
        source.note(`skips ${name}, which is not a valid variable name`);
      else if (entry.binary === true) source.note(`skips ${name}, whose value is not text`);
      else this.variables.set(name, entry.origin.with(this.textOf(name, entry)));
    }
  }

  private valueOf(name: string, variable: Field<EnvVar>): Text | undefined {
    const source = variable.get("valueFrom");
    if (isEmpty(source.value)) return this.resolve(variable.get("value"));
    if (source.get("fieldRef").isSet) return fieldValue(source.get("fieldRef"), this.workload);
    if (source.get("resourceFieldRef").isSet)
      return resourceValue(source.get("resourceFieldRef"), this.container, this.workload);
    const secret = source.get("secretKeyRef");
    const selector = secret.or(source.get("configMapKeyRef"));
    if (!selector.isSet) return undefined;
    const entry = this.references.entry(
      dataReference(secret.isSet ? "Secret" : "ConfigMap", selector),
      selector.get("key"),
    );
    if (entry?.binary === true)
      return selector.get("key").error("the value of this key is not text: mount it as a file");
    return entry && this.textOf(name, entry);
  }

  private textOf(variable: string, entry: DataEntry): Text {
    return [
      entry.origin.object.kind === "Secret"
        ? { variable, from: this.references.addConfig(entry) }
        : entry.content,
    ];
  }
}
