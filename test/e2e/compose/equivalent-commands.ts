/** The table "Equivalent commands" of docs/reference/compose.md, as code. */
import { parseArgs } from "node:util";

interface Setting {
  readonly project: string;
  readonly node: string;
  /** Adds `--wait`, because the commands of Docker Compose return after their effect. */
  readonly waits: boolean;
  readonly volumesOf: (project: string) => Promise<readonly string[]>;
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

/** Yields the Muster commands for the arguments of `docker compose`. Run each before you ask for the next. */
export async function* musterCommands(
  args: readonly string[],
  { project, node, waits, volumesOf }: Setting,
): AsyncGenerator<readonly string[]> {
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
      yield values.volumes === true || values["remove-orphans"] === true
        ? ["delete", "--all", ...inProject, "--yes", ...wait]
        : ["delete", "-f", "compose.yaml", ...inProject, ...wait];
      for (const volume of values.volumes === true ? await volumesOf(namespace) : [])
        yield ["volume", "rm", volume, ...inProject, "--node", node];
      return;
    default:
      throw new Error(`the manual has no equivalent of docker compose ${command}`);
  }
}
