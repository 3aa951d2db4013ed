/** The table "Equivalent commands" of docs/reference/compose.md, as code. */
import { parseArgs } from "node:util";

interface Setting {
  readonly project: string;
  /** Adds `--wait`, because the commands of Docker Compose return after their effect. */
  readonly waits: boolean;
}

const options = {
  "project-name": { type: "string", short: "p" },
  file: { type: "string", short: "f", multiple: true },
  profile: { type: "string", multiple: true },
  "env-file": { type: "string", multiple: true },
  env: { type: "string", short: "e", multiple: true },
  pull: { type: "string" },
  scale: { type: "string" },
  volumes: { type: "boolean", short: "v" },
  "remove-orphans": { type: "boolean" },
  "force-recreate": { type: "boolean" },
  detach: { type: "boolean", short: "d" },
  rm: { type: "boolean" },
} as const;

/** Yields the Muster commands for the arguments of `docker compose`. */
export function* musterCommands(
  args: readonly string[],
  { project, waits }: Setting,
): Generator<readonly string[]> {
  const { values, positionals } = parseArgs({ args: [...args], options, allowPositionals: true });
  const [command, ...rest] = positionals;
  const [service = "--all", ...program] = rest;
  const namespace = values["project-name"] ?? project;
  const inProject = ["-n", namespace];
  const wait = waits ? ["--wait"] : [];
  const repeated = (name: "file" | "profile" | "env-file" | "env") =>
    (values[name] ?? []).map((value) => `--${name}=${value}`);
  const apply = [
    ...["apply", ...rest, "--wait", ...repeated("file"), ...repeated("profile"), ...repeated("env-file")],
    ...(values.pull === undefined ? [] : ["--pull", values.pull]),
    ...(namespace === project ? [] : inProject),
    ...(values["remove-orphans"] === true ? ["--prune"] : []),
  ];
  switch (command) {
    case "up":
    case "start":
      yield apply;
      if (values.scale !== undefined) yield ["scale", ...values.scale.split("="), ...inProject, ...wait];
      if (values["force-recreate"] === true) yield ["restart", service, ...inProject, ...wait];
      return;
    case "stop":
    case "restart":
      return yield [command, service, ...inProject, ...wait];
    case "exec":
      return yield ["exec", service, ...inProject, ...repeated("env"), "--", ...program];
    case "run":
      return yield ["run", "--from", service, ...inProject, ...repeated("env"), "--", ...program];
    case "down":
      if (values.volumes === true) yield ["delete", "--all", "--volumes", ...inProject, "--yes"];
      else if (values["remove-orphans"] === true) yield ["delete", "--all", ...inProject, "--yes", ...wait];
      else yield ["delete", "-f", "compose.yaml", "--yes", ...inProject, ...wait];
      return;
    default:
      throw new Error(`the manual has no equivalent of docker compose ${command}`);
  }
}
