/** Docker Compose and Muster behind one interface, which takes the command lines of Docker Compose. */
import { join } from "node:path";
import { readPid } from "../../../src/lab/lab-file.ts";
import { inMachine } from "../../../src/lab/machine.ts";
import { defined } from "../../../src/model/assert.ts";
import { isKnown } from "../../../src/model/deployment/listed-deployment.ts";
import { binaryPath, mustRun, run, type Ran } from "../binary.ts";
import { startDaemon } from "../daemons.ts";
import { registryHost, type Fleet } from "../fleet.ts";
import { addressOf } from "../ingress-lab.ts";
import { musterCommands } from "./equivalent-commands.ts";
import { images } from "./image.ts";

export interface Project {
  readonly name: string;
  readonly directory: string;
}

export interface Container {
  readonly service: string;
  readonly state: "running" | "exited" | "pending";
  /** Changes with each start of the main process. */
  readonly start: string;
  readonly exec: (...words: readonly string[]) => Promise<Ran>;
}

export interface Tool {
  readonly name: "compose" | "muster";
  /** The address of the published ports. */
  readonly address: string;
  /** Runs the arguments of `docker compose`. Without `waits`, Muster's command may return before its effect. */
  run(project: Project, words: readonly string[], waits: boolean): Promise<Ran>;
  /** Returns a project's containers, with the replicas of each service in order. */
  containers(project: string): Promise<readonly Container[]>;
  /** Returns the tool's report of what has happened without a command. */
  events?(project: string): Promise<string>;
}

interface DockerContainer {
  readonly Id: string;
  readonly RestartCount: number;
  readonly State: { readonly Status: string };
  readonly Config: { readonly Labels: Readonly<Record<string, string>> };
  readonly Name: string;
}

/** Returns the command line that runs a program in a directory of the Docker host. */
export type OnDockerHost = (directory: string, ...words: readonly string[]) => readonly string[];

/** Starts dockerd on a machine of the lab, and pulls the images. */
export async function startDockerHost(
  fleet: Fleet,
  machine: string,
  references: readonly string[],
): Promise<OnDockerHost> {
  await startDaemon(fleet, machine, "docker", {
    // Docker's DNS server and published ports need iptables, which acts on the machine's network namespace.
    iptables: true,
    "live-restore": false,
    "cgroup-parent": `/muster-${fleet.name}/${machine}`,
    "insecure-registries": [registryHost],
    "default-address-pools": [{ base: "172.20.0.0/16", size: 24 }],
  });
  const pid = defined(readPid(join(fleet.directory, "lab"), machine), `${machine} is on`);
  const client = ["DOCKER_HOST=unix:///run/docker.sock", `DOCKER_CONFIG=${join(fleet.directory, "docker")}`];
  const within: OnDockerHost = (directory, ...words) =>
    inMachine(pid, ["env", "-C", directory, ...client, ...words]);
  // A pull by the short name would first wait for Docker Hub, which the lab cannot reach.
  for (const image of references) {
    await mustRun(within("/", "docker", "pull", `${registryHost}/${image}`));
    await mustRun(within("/", "docker", "tag", `${registryHost}/${image}`, image));
  }
  return within;
}

export async function startCompose(fleet: Fleet, machine: string): Promise<Tool> {
  const within = await startDockerHost(fleet, machine, Object.keys(images));
  const docker = (...words: readonly string[]) => within("/", "docker", ...words);
  return {
    name: "compose",
    address: addressOf(machine),
    run: ({ directory }, words) => run(within(directory, "docker-compose", ...words)),
    async containers(project) {
      const filter = `--filter=label=com.docker.compose.project=${project}`;
      const ids = (await mustRun(docker("ps", "--all", "--quiet", filter))).split("\n").filter(Boolean);
      if (ids.length === 0) return [];
      const all: readonly DockerContainer[] = JSON.parse(await mustRun(docker("inspect", ...ids)));
      return all
        .toSorted((a, b) => a.Name.localeCompare(b.Name))
        .map(({ Id, RestartCount, State: { Status }, Config }) => ({
          service: Config.Labels["com.docker.compose.service"] ?? "",
          state: Status === "running" || Status === "exited" ? Status : "pending",
          start: `${Id} ${RestartCount}`,
          exec: (...words) => run(docker("exec", Id, ...words)),
        }));
    },
  };
}

export function musterOn(fleet: Fleet, machine: string): Tool {
  const client = fleet.client(machine);
  return {
    name: "muster",
    address: addressOf(machine),
    async run({ name, directory }, words, waits) {
      let result: Ran = { code: 0, out: "", errors: "" };
      for (const command of musterCommands(words, { project: name, waits })) {
        const { code, out, errors } = await run(
          ["env", "-C", directory, binaryPath, ...command],
          fleet.environment(machine),
        );
        result = { code, out: result.out + out, errors: result.errors + errors };
        if (code !== 0) break;
      }
      return result;
    },
    events: (project) => fleet.text(machine, "events", "-n", project),
    async containers(project) {
      const views = (await client.deployments(project)).filter(isKnown);
      const current = await Promise.all(
        views.map(({ name }) => fleet.inspect(machine, `${project}/${name}`)),
      );
      return current.flatMap(({ name, replicas }) =>
        replicas
          .toSorted((a, b) => a.replica - b.replica)
          .map(({ replica, phase, promise, restarts }) => ({
            service: name,
            state: phase === "running" ? "running" : phase === "completed" ? "exited" : "pending",
            start: `${promise} ${restarts}`,
            exec: (...words) => fleet.on(machine, "exec", `${project}/${name}/${replica}`, "--", ...words),
          })),
      );
    },
  };
}
