/**
 * Renders suggested commands as CLI text. Outside the CLI and the API server, only this file knows command
 * names.
 *
 * The file is in the model because hints are also sent to peers and stored in histories, and some clients
 * read only a hint's text. `advise` builds the text and the structured form together, so that the two cannot
 * differ.
 */
import { helpsField, type Advice, type Advised } from "./advice.ts";
import type { DeploymentName } from "../ids.ts";
import { quoteSelector } from "../permissions/namespace-pattern.ts";

/** The arguments after `muster` for each kind. */
export const adviceCommands: Readonly<Record<Advice["kind"], string>> = {
  "list-nodes": "nodes",
  "list-namespaces": "namespace ls",
  "list-volumes": "volume ls",
  "list-stores": "store ls",
  "recover-store": "store recover",
  "list-invites": "invite ls",
  "look-at-network": "net",
  resolve: "resolve",
  invite: "invite",
  "label-node": "node label",
  "confirm-off": "recover --lost-are-off",
  "list-images": "image ls",
  "list-promises": "promises --node",
  "pull-image": "image pull",
  "prune-images": "image prune --all",
  "prune-loaded-images": "image prune --loaded",
  "remove-data": "volume rm",
  "run-doctor": "doctor",
  "stop-agent": "down --keep",
  leave: "down --forget",
  "set-replica-range": "up --replica-range",
  "set-service-range": "up --service-range",
  inspect: "inspect",
  "read-events": "events",
  "show-cohort": "cohort show",
  "list-versions": "rollout history",
  exec: "exec",
  apply: "apply",
  restart: "restart",
  resume: "rollout resume",
  stop: "stop",
  delete: "delete",
  recover: "recover",
  "recover-exclusive": "recover",
  "list-runs": "runs",
  "begin-run": "runs begin",
  "end-run": "runs end",
  "forget-node": "node forget",
  uncordon: "node uncordon",
  "list-deployments": "ps",
  "find-deployment": "ps",
  "open-namespace": "namespace open",
  "grant-access": "access add",
  "show-quota": "namespace quota",
  "set-secret": "secret set",
  "set-config": "config set",
  "load-image": "image load",
  "read-logs": "logs",
  scale: "scale",
  undo: "rollout undo",
  "forget-data": "volume forget",
  "move-data": "volume move",
  "keep-copy": "volume verify",
};

/**
 * Returns the command that prints a page of the manual, such as `guides/backup`. Messages name pages only in this
 * way, because a file's path depends on the reader's machine and installation method.
 */
export function manualCommand(page: string): string {
  return `muster manual ${page}`;
}

/** Returns the command without its target, such as `muster rollout undo`. */
export function commandName(kind: Advice["kind"]): string {
  return `muster ${adviceCommands[kind]}`;
}

/** Returns the complete command, such as `muster rollout undo web -n shop --to 3`. */
export function commandOf(advice: Advice): string {
  const command = [commandName(advice.kind), ...argumentsOf(advice)].join(" ");
  return advice.kind === "load-image" ? `docker save ${advice.image} | ${command} -` : command;
}

/** Returns the command that loads one of the fleet's images for another namespace. */
export function reloadImageCommand(image: string, namespace: string): string {
  return `muster image save ${image} | ${commandName("load-image")} -n ${namespace} -`;
}

/** Returns the command that removes a volume on its machine, or on `nodeName`. Without `name` the volume is a shared one. */
export function removeVolumeCommand(
  { namespace, name }: { readonly namespace: string; readonly name?: string },
  volume: string,
  nodeName?: string,
): string {
  const node = nodeName === undefined ? "" : ` --node ${nodeName}`;
  return `${commandName("remove-data")} ${name === undefined ? "" : `${name}/`}${volume} -n ${namespace}${node}`;
}

/**
 * A template tag for a hint that contains commands: advise`run it again; ${{ kind: "list-nodes" }} shows who
 * is up`. An Advice value becomes its complete command, and a nested hint is inserted unchanged.
 */
export function advise(
  texts: TemplateStringsArray,
  ...values: readonly (string | Advice | Advised)[]
): Advised {
  const parts = values.map((value): Advised => {
    if (typeof value === "string") return { next: value };
    return "kind" in value ? { next: commandOf(value), helps: [value] } : value;
  });
  return {
    next: texts.map((text, at) => `${text}${parts[at]?.next ?? ""}`).join(""),
    ...helpsField(parts.flatMap(({ helps = [] }) => helps)),
  };
}

/** Returns a hint whose text has only the command's name. The structured form still has the target. */
export function briefly(advice: Advice): Advised {
  return { next: commandName(advice.kind), helps: [advice] };
}

/** Like `briefly`, for a command that applies to each of these nodes. */
export function brieflyForEach(kind: "forget-node" | "uncordon", nodeNames: readonly string[]): Advised {
  return { next: commandName(kind), ...helpsField(nodeNames.map((nodeName) => ({ kind, nodeName }))) };
}

/**
 * Returns the arguments of a suggested command. Some commands are stored in replicated state, so every
 * release must produce the same text.
 */
function argumentsOf(advice: Advice): readonly string[] {
  switch (advice.kind) {
    case "inspect":
    case "read-events":
    case "list-versions":
    case "delete":
      return inNamespace(advice.deployment);
    case "show-cohort":
    case "exec":
    case "restart":
    case "resume":
    case "recover":
    case "list-runs":
    case "begin-run":
    case "end-run":
      return advice.deployment === undefined ? [] : [advice.deployment];
    case "stop":
      return inNamespace(advice.deployment, "--namespace");
    case "recover-exclusive":
      return [...inNamespace(advice.deployment), "--may-run-twice"];
    case "recover-store":
      return [advice.store, "--lost-are-off"];
    case "scale":
      return [...inNamespace(advice.deployment), `${advice.replicas}`];
    case "undo":
      return [...inNamespace(advice.deployment), "--to", `${advice.version}`];
    case "set-secret":
    case "set-config":
      return [advice.name, "-n", advice.namespace];
    case "load-image":
      return advice.namespace === undefined ? [] : ["-n", advice.namespace];
    case "forget-data":
      return [advice.deployment, advice.nodeName];
    case "move-data": {
      const { deployment, replica, to } = advice;
      const [name = "", ...namespace] = inNamespace(deployment);
      return [
        replica === undefined ? name : `${name}/${replica}`,
        ...(to === undefined ? [] : ["--to", to]),
        ...namespace,
      ];
    }
    case "keep-copy": {
      const { deployment, replica, nodeName } = advice;
      return [replica === undefined ? deployment : `${deployment}/${replica}`, "--keep", nodeName];
    }
    case "read-logs": {
      const { deployment, replica, container } = advice;
      const whose = replica === undefined ? deployment : `${deployment}/${replica}`;
      return container === undefined ? [whose] : [whose, "-c", container];
    }
    case "forget-node":
    case "uncordon":
      return [advice.nodeName];
    case "list-deployments":
      return advice.namespace === undefined ? ["-A"] : ["-n", advice.namespace];
    case "grant-access": {
      const { name, role, namespaces } = advice;
      return [
        name,
        "--role",
        role,
        ...(namespaces?.flatMap((one) => ["-n", quoteSelector(one)]) ?? (role === "operator" ? [] : ["-A"])),
      ];
    }
    case "find-deployment":
      return ["-A"];
    case "open-namespace":
    case "show-quota":
      return [quoteSelector(advice.namespace)];
    default:
      return [];
  }
}

function inNamespace(deployment: DeploymentName | undefined, flag = "-n"): readonly string[] {
  const [namespace, name] = deployment?.split("/") ?? [];
  return namespace === undefined || name === undefined ? [] : [name, flag, namespace];
}

export const prepareVmsCommand = "muster vm prepare";
