/**
 * A container's variables, and the `$(NAME)` references to them. References are resolved here in the order of
 * `env`. Only secrets and the values of a single replica are left to `expand`. Variables that depend on other
 * objects go into a config set, so that a new value replaces no pod.
 */
import type { Container, EnvFromSource, EnvVar, Service } from "kubernetes-types/core/v1";
import { apiVariablesOf } from "./service-account.ts";
import { textLengthMax } from "../../../manifest/values/fields.ts";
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
  expandableOf,
} from "./downward-api.ts";
import { dataReference, type DataEntry, type References, type SetEntryDraft } from "./references.ts";
import { hasServiceLinks, linkedVariablesOf } from "./service-links.ts";
import { linkedServicesOf, serviceVariablesOf } from "./service-variables.ts";
import { setVariablePattern } from "../../../model/storage/config-set.ts";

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
  private readonly shadowed = new Map<string, { readonly from: string }>();
  private readonly setVariables = new Map<string, Field<Text>>();
  /** For each name in `env`: whether its value can change without a change of the pod template. */
  private readonly changeable = new Map<string, boolean>();
  /** The parts of the container that define its set. Empty if the set has at most Service variables. */
  private readonly identity: unknown[] = [];
  /** Whether other objects can define any name that `env` lacks. */
  private readonly hasImports: boolean;
  private readonly container: Field<Container>;
  private readonly workload: Workload;
  private readonly references: References;
  private readonly needsExpand: boolean;

  constructor(container: Field<Container>, workload: Workload, references: References) {
    this.container = container;
    this.workload = workload;
    this.references = references;
    const hasLinks = workload.pod.get("enableServiceLinks").value !== false;
    const linked = hasLinks && container.value !== undefined ? linkedServicesOf(container.value) : [];
    const linksAll = hasServiceLinks(workload);
    const mayReferToLink = linksAll && /\$\(\w+_PORT\)/.test(JSON.stringify(container.value));
    this.hasImports = mayReferToLink || container.get("envFrom").items().length + linked.length > 0;
    for (const [name, value] of linksAll
      ? linkedVariablesOf(references.index, references.isOperatorOnly)
      : [])
      if (this.hasImports) this.define(name, container.with([value]), true);
      else this.setVariables.set(name, container.with([value]));
    if (this.hasImports) this.identity.push(container.get("envFrom").value ?? []);
    for (const [name, value] of Object.entries(apiVariablesOf(workload)))
      this.define(name, container.with([value]), this.hasImports);
    for (const service of linked)
      for (const [name, value] of serviceVariablesOf(
        references.index.get<Service>("Service", service)?.value,
        workload.kept !== undefined,
      ))
        this.define(name, container.with([value]), true);
    for (const source of container.get("envFrom").items()) this.importAll(source);
    for (const variable of container.get("env").items()) {
      const name = variable.get("name").value ?? "";
      const text = this.valueOf(name, variable);
      const isChangeable = this.dependsOnOthers(variable, text);
      if (isChangeable) this.identity.push(variable.value, this.resolve(variable.get("value"), true));
      this.changeable.set(name, isChangeable);
      const field = text === undefined ? this.variables.get(name) : variable.with(text);
      if (field !== undefined) this.define(name, field, isChangeable);
    }
    const index = completionIndexOf(workload);
    if (index !== undefined && !this.changeable.has("JOB_COMPLETION_INDEX")) {
      this.variables.set("JOB_COMPLETION_INDEX", container.with(index));
      this.changeable.set("JOB_COMPLETION_INDEX", false);
    }

    const probes = (["startupProbe", "readinessProbe", "livenessProbe"] as const).map((key) =>
      container.get(key).get("exec").get("command"),
    );
    const commands = [container.get("command"), container.get("args"), ...probes].flatMap((list) =>
      list.items(),
    );
    this.needsExpand =
      this.fixedVariables().some(
        ([, { value = [] }]) => literalOf(value) === undefined && configOf(value) === undefined,
      ) || commands.some((argument) => literalOf(this.resolve(argument, true)) === undefined);
  }

  /** Returns the manifest fields for the variables and the command line. */
  fields(): DraftMap {
    const entrypoint = this.arguments(this.container.get("command"));
    const command = this.arguments(this.container.get("args"));
    const env = this.fixedVariables().map(([name, field]): [string, Draft] => {
      const from = configOf(field.value);
      return [name, field.map((text) => (from === undefined ? this.write(text) : { from }))];
    });
    const envFrom = this.identity.length > 0 || hasServiceLinks(this.workload) ? this.addSet() : undefined;
    return {
      entrypoint,
      envFrom,
      command,
      env: Object.fromEntries([...env, ...(envFrom === undefined ? this.shadowed : [])]),
      expand: this.needsExpand || undefined,
    };
  }

  arguments(list: Field<string[]>): Draft {
    return isEmpty(list.value)
      ? undefined
      : list.with(list.items().map((item) => item.with(this.write(this.resolve(item, true)))));
  }

  /** Replaces the references to the variables that are defined so far. `defers` leaves changeable ones to the node. */
  resolve(field: Field<string>, defers = false): Text {
    const parts: (string | Placeholder)[] = [];
    let length = 0;
    for (const [at, token] of tokensOf(field.value ?? "").entries()) {
      for (const part of at % 2 === 0 ? [token] : this.lookUp(token, field, defers)) {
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

  private lookUp(token: string, origin: Field, defers: boolean): Text {
    if (token === "$$") return ["$"];
    const name = token.slice(2, -1);
    const text = this.variables.get(name)?.value;
    if (text === undefined && serviceLinkPattern.test(name))
      origin.note(
        "refers to a Service variable such as NAME_SERVICE_HOST, which is not set: create the Service first, or use its name and port",
      );
    // The node would replace one of Muster's own names even if the container has no such variable.
    if (defers && this.isChangeable(name) && !name.startsWith("MUSTER_")) return [{ variable: name }];
    return text ?? [token];
  }

  private write(text: Text): string {
    return this.needsExpand ? expandableOf(text, (part) => this.variableOf(part)) : text.join("");
  }

  private define(name: string, field: Field<Text>, isChangeable: boolean): void {
    this.variables.set(name, field);
    if (isChangeable) this.setVariables.set(name, field);
  }

  private isChangeable(name: string): boolean {
    return this.changeable.get(name) ?? (this.hasImports && setVariablePattern.test(name));
  }

  private fixedVariables(): readonly (readonly [string, Field<Text>])[] {
    return [...this.variables].filter(([name]) => !this.isChangeable(name));
  }

  private dependsOnOthers(variable: Field<EnvVar>, text: Text = []): boolean {
    const { secretKeyRef, configMapKeyRef, fieldRef, resourceFieldRef } = variable.value?.valueFrom ?? {};
    if (secretKeyRef ?? configMapKeyRef) return true;
    // A Pod's labels and annotations change in place.
    if (fieldRef)
      return this.workload.kind === "Pod" && /^metadata\.(labels|annotations)/.test(fieldRef.fieldPath);
    if (resourceFieldRef) return literalOf(text) === undefined;
    return tokensOf(variable.value?.value ?? "").some(
      (token, at) => at % 2 === 1 && this.isChangeable(token.slice(2, -1)),
    );
  }

  private addSet(): string {
    const entries = [...this.setVariables].map(([name, field]) =>
      field.map((text): SetEntryDraft => {
        const from = configOf(text);
        return from === undefined
          ? { name, text: expandableOf(text, (part) => this.variableOf(part)) }
          : { name, from };
      }),
    );
    for (const [name, { from }] of this.shadowed) entries.push(this.container.with({ name, from }));
    if (this.identity.length === 0) return this.references.addSet("services", [], entries);
    return this.references.addSet("env", [this.container.value?.name ?? "", this.identity], entries);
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
      if (!setVariablePattern.test(name)) source.warning(`skips ${name}, which is not a valid variable name`);
      else if (entry.binary === true) source.warning(`skips ${name}, whose value is not text`);
      else this.define(name, entry.origin.with(this.textOf(name, entry)), true);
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
        ? { variable, from: this.references.addConfig(entry, "set") }
        : entry.content,
    ];
  }
}
