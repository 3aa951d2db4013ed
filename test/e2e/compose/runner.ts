/** Runs a sequence with Docker Compose and with Muster, and compares the observations after each command. */
import { expect } from "bun:test";
import { join } from "node:path";
import { defined } from "../../../src/model/assert.ts";
import { notYet, waitFor } from "../../wait-for.ts";
import { run, type Ran } from "../binary.ts";
import { registryHost, type Fleet } from "../fleet.ts";
import type { Container, Project, Tool } from "./tools.ts";

/** Values by keys such as `web $MODE`, `web /data/saved`, `web http://db`, `web container` and `output`. */
type Observation = Record<string, string>;

export interface Command {
  /** The arguments of `docker compose`. `A && B` runs B at once. `$P` is the project's name. */
  readonly command: string;
  /** Observations with Docker Compose, which show that the row tests its subject. `exit` defaults to `0`. */
  readonly shows?: Readonly<Record<string, string | undefined>>;
  /** A part of Muster's output, or after a signal, of its events. */
  readonly message?: string;
  /**
   * A deliberate difference, with every observation of Muster that is not that of Docker Compose. This step needs a
   * `message`, unless the previous step has announced the difference.
   */
  readonly differs?: {
    readonly reason: string;
    readonly muster: Readonly<Record<string, string | undefined>>;
  };
}

export type Step =
  | string
  | Command
  | { readonly edit: string; readonly from: string; readonly to: string }
  /** Points the tag `$P:latest` of the lab's registry to an image. */
  | { readonly push: string }
  /** Sends a signal to a service's main process: TERM makes it exit with 0, and USR1 with 1. */
  | ({ readonly kill: string; readonly signal: "TERM" | "USR1" } & Omit<Command, "command">);

export interface Sequence {
  readonly name: string;
  /** `$P` is the project's name, and `$PORT1` and `$PORT2` are free ports. */
  readonly files: Readonly<Record<string, string>>;
  readonly steps: readonly Step[];
}

/** The names that each container tries to reach, if the files have them. */
const hostNames = ["web", "site", "db", "database", "debug"];

/** One sequence with one tool, in a directory of its own. */
class Side {
  readonly #fleet: Fleet;
  readonly #tool: Tool;
  readonly #project: Project;
  readonly #ports: Readonly<Record<string, number>>;
  /** The text of the whole sequence, which says which names, ports and projects exist. */
  readonly #text: string;

  constructor(fleet: Fleet, tool: Tool, sequence: Sequence, index: number) {
    const name = `shop${index}`;
    this.#fleet = fleet;
    this.#tool = tool;
    this.#project = { name, directory: join(fleet.directory, tool.name, name) };
    this.#ports = { $PORT1: 8000 + 2 * index, $PORT2: 8001 + 2 * index };
    this.#text = JSON.stringify([sequence.files, sequence.steps]);
  }

  async write(path: string, text: string): Promise<void> {
    await Bun.write(join(this.#project.directory, path), this.#filled(text));
  }

  async edit(path: string, from: string, to: string): Promise<void> {
    const text = await Bun.file(join(this.#project.directory, path)).text();
    expect(text).toContain(this.#filled(from));
    await this.write(path, text.replaceAll(this.#filled(from), to));
  }

  async push(image: string): Promise<void> {
    const urls = [`library/${image}`, this.#project.name].map((name) => `docker://${registryHost}/${name}`);
    await this.#fleet.inSwitch(
      "skopeo",
      "copy",
      "--src-tls-verify=false",
      "--dest-tls-verify=false",
      ...urls,
    );
  }

  /** Runs the commands of a line until one fails, and returns the result of the last. */
  async run(line: string): Promise<Ran> {
    const [first = "", ...rest] = this.#filled(line).split(" && ");
    const ran = await this.#tool.run(this.#project, first.split(" "), rest.length === 0);
    return ran.code === 0 && rest.length > 0 ? this.run(rest.join(" && ")) : ran;
  }

  /** Ends a service's main process, and waits until the tool has restarted it or has given up. Returns its events. */
  async kill(service: string, signal: string): Promise<string> {
    const find = async (): Promise<Container | undefined> =>
      (await this.#tool.containers(this.#project.name)).find((one) => one.service === service);
    const before = defined(await find(), `a container of ${service}`);
    await before.exec("kill", `-${signal}`, "1");
    await waitFor(`${this.#tool.name} handles the exit of ${service}`, async () => {
      const now = await find();
      const isRestarted = now?.state === "running" && now.start !== before.start;
      return isRestarted || now?.state === "exited" || notYet(JSON.stringify(now));
    });
    return (await this.#tool.events?.(this.#project.name)) ?? "";
  }

  async observe(): Promise<Observation> {
    const seen: Observation = {};
    const names = hostNames.filter((name) => new RegExp(`\\b${name}\\b`).test(this.#text));
    for (const [prefix, project] of this.#projects) {
      const running = (await this.#tool.containers(project)).filter(({ state }) => state === "running");
      for (const container of running) {
        const replica = running.filter(({ service }) => service === container.service).indexOf(container);
        const subject = `${prefix}${container.service}${replica === 0 ? "" : `/${replica}`}`;
        const { code, out, errors } = await container.exec("observe", ...names);
        if (code !== 0) throw new Error(`${this.#tool.name} cannot observe ${subject}: ${errors}`);
        for (const [, key, value = ""] of out.matchAll(/^(.*?)=(.*)$/gm))
          seen[`${subject} ${key}`] = value.trim().replaceAll(this.#project.name, "$P");
      }
    }
    for (const [name, port] of Object.entries(this.#ports).filter(([one]) => this.#text.includes(one))) {
      const curl = ["curl", "-s", "-m", "5", "--noproxy", "*", `http://${this.#tool.address}:${port}/`];
      const { code, out } = await run(["nsenter", `--net=/run/netns/muster-${this.#fleet.name}-sw`, ...curl]);
      if (code === 0) seen[name] = out.trim();
    }
    return seen;
  }

  /** Frees the machine for the other sequences. The lab's removal handles whatever is left. */
  async clean(): Promise<void> {
    for (const [, project] of this.#projects) await this.run(`-p ${project} down --remove-orphans`);
  }

  /** The projects, each with the prefix of its observations. */
  get #projects(): readonly (readonly [string, string])[] {
    const { name } = this.#project;
    return [
      ["", name],
      ...(this.#text.includes("$P-staging") ? [["staging ", `${name}-staging`] as const] : []),
    ];
  }

  #filled(text: string): string {
    return text.replace(/\$(PORT\d|P)\b/g, (name) => String(this.#ports[name] ?? this.#project.name));
  }
}

interface Result {
  readonly seen: Observation;
  readonly printed: string;
}

async function perform(
  side: Side,
  step: Exclude<Step, string | { edit: string } | { push: string }>,
): Promise<Result> {
  if ("kill" in step) {
    const printed = await side.kill(step.kill, step.signal);
    return { seen: { exit: "0", ...(await side.observe()) }, printed };
  }
  const { code, out, errors } = await side.run(step.command);
  // Only these commands pass on the output and the exit code of a container.
  const isProgram = /\b(exec|run) /.test(step.command);
  const own = isProgram ? { exit: String(code), output: out.trim() } : { exit: code === 0 ? "0" : "failure" };
  return { seen: { ...own, ...(await side.observe()) }, printed: errors + out };
}

export async function compare(
  fleet: Fleet,
  tools: { readonly compose: Tool; readonly muster: Tool },
  sequence: Sequence,
  index: number,
): Promise<void> {
  const sides = [
    new Side(fleet, tools.compose, sequence, index),
    new Side(fleet, tools.muster, sequence, index),
  ] as const;
  try {
    for (const [path, text] of Object.entries(sequence.files))
      for (const side of sides) await side.write(path, text);
    let announcement: string | undefined;
    for (const [at, written] of sequence.steps.entries()) {
      const step = typeof written === "string" ? { command: written } : written;
      if ("edit" in step) {
        for (const side of sides) await side.edit(step.edit, step.from, step.to);
        continue;
      }
      if ("push" in step) {
        await sides[0].push(step.push);
        continue;
      }
      const [compose, muster] = await Promise.all([perform(sides[0], step), perform(sides[1], step)]);
      const title = `step ${at + 1}, ${"kill" in step ? `kill ${step.kill}` : step.command}`;
      check(step, compose, muster, `${title}\nCompose:\n${compose.printed}\nMuster:\n${muster.printed}`);
      if (step.differs !== undefined)
        expect(step.message ?? announcement, `${title}: a difference needs a message`).toBeString();
      announcement = step.message;
    }
  } finally {
    await Promise.all(sides.map((side) => side.clean()));
  }
}

function check(step: Omit<Command, "command">, compose: Result, muster: Result, context: string): void {
  const shows = { exit: "0", ...step.shows };
  expect(pick(compose.seen, Object.keys(shows)), context).toEqual(shows);
  const declared = step.differs?.muster ?? {};
  expect<object>(comparable(muster.seen, compose.seen), context).toEqual({
    ...comparable(compose.seen, muster.seen),
    ...declared,
  });
  const equal = Object.keys(declared).filter((key) => declared[key] === compose.seen[key]);
  expect(equal, `a declared difference no longer exists in ${context}`).toEqual([]);
  expect(muster.printed, context).toContain(step.message ?? "");
}

/** Omits the details of the containers that the other tool does not run, because their `container` differs already. */
function comparable(seen: Observation, other: Observation): Observation {
  const lacking = Object.keys(seen).filter((key) => key.endsWith(" container") && !(key in other));
  const isDetail = (key: string): boolean =>
    lacking.some((one) => key !== one && key.startsWith(one.slice(0, -"container".length)));
  return Object.fromEntries(Object.entries(seen).filter(([key]) => !isDetail(key)));
}

function pick(seen: Observation, keys: readonly string[]): Record<string, string | undefined> {
  return Object.fromEntries(keys.map((key) => [key, seen[key]]));
}
