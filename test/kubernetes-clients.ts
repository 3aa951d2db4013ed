/** The real kubectl and Helm with a private home directory, and the API server over an agent's socket. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Subprocess } from "bun";
import { formatKubeconfig, type Endpoint } from "../src/cli/kubernetes/kubeconfig.ts";
import { serveLocally } from "../src/cli/kubernetes/local-server.ts";
import type { CliResult } from "../src/cli/testing/cli-harness.ts";
import { MusterClient } from "../src/client/muster-client.ts";
import { notYet, waitFor } from "./wait-for.ts";

export const toolsPath = `${join(import.meta.dir, "../.tools/bin")}:${process.env["PATH"]}`;

export function missingKubernetesClients(): readonly string[] {
  return ["kubectl", "helm"].filter((name) => Bun.which(name, { PATH: toolsPath }) === null);
}

/** A list of arguments, or a string that is split at spaces. */
type Words = string | readonly string[];
type Input = string | Uint8Array;

const listOf = (words: Words): readonly string[] => (typeof words === "string" ? words.split(" ") : words);

export interface RunningClient {
  readonly result: Promise<CliResult>;
  /** Waits until standard output matches. */
  printed(pattern: RegExp): Promise<RegExpExecArray>;
  stop(): Promise<CliResult>;
}

export class KubernetesClients {
  readonly home = mkdtempSync(join(tmpdir(), "muster-kubectl-test-"));
  readonly env = { HOME: this.home, KUBECONFIG: join(this.home, "kubeconfig"), PATH: toolsPath };
  readonly endpoint: Endpoint;
  readonly #prefix: readonly string[];
  readonly #children: Subprocess[] = [];

  /** `prefix` goes before each command, for example to enter a network namespace. */
  constructor(endpoint: Endpoint, namespace: string, prefix: readonly string[] = []) {
    this.endpoint = endpoint;
    this.#prefix = prefix;
    writeFileSync(this.env.KUBECONFIG, formatKubeconfig(endpoint, namespace), { mode: 0o600 });
  }

  /** Returns standard output, and throws if kubectl fails. */
  kubectl(words: Words, input?: Input): Promise<string> {
    return this.#output(["kubectl", ...listOf(words)], input);
  }

  /** Returns standard output, and throws if Helm fails. */
  helm(words: Words): Promise<string> {
    return this.#output(["helm", ...listOf(words)]);
  }

  /** Runs a command that may fail, such as `kubectl get pods`. */
  run(command: Words, input?: Input): Promise<CliResult> {
    return this.start(command, input).result;
  }

  start(command: Words, input: Input = ""): RunningClient {
    const child = Bun.spawn([...this.#prefix, ...listOf(command)], {
      env: this.env,
      stdin: Buffer.from(input),
      stderr: "pipe",
    });
    this.#children.push(child);
    let out = "";
    let ended: CliResult | undefined;
    const result = (async () => {
      const errors = child.stderr.text();
      for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) out += text;
      return (ended = { code: await child.exited, out, errors: await errors });
    })();
    return {
      result,
      printed: (pattern) =>
        waitFor(`the output matches ${pattern}`, () => {
          if (ended && !pattern.test(out)) throw new Error(`exited before ${pattern}: ${out}${ended.errors}`);
          return pattern.exec(out) ?? notYet(out);
        }),
      stop() {
        child.kill();
        return result;
      },
    };
  }

  async close(): Promise<void> {
    for (const child of this.#children) child.kill("SIGKILL");
    await Promise.all(this.#children.map(({ exited }) => exited));
    rmSync(this.home, { recursive: true, force: true });
  }

  async #output(command: readonly string[], input?: Input): Promise<string> {
    const { code, out, errors } = await this.run(command, input);
    if (code !== 0) throw new Error(`${command.join(" ")} exited with ${code}: ${errors}${out}`);
    return out;
  }
}

/** The server of `muster kubectl` in this process, with its clients. */
export class KubernetesApi extends KubernetesClients {
  /** The server's log lines. */
  readonly log: readonly string[];
  readonly #stop: () => Promise<unknown>;

  constructor(socketPath: string, namespace = "default") {
    const log: string[] = [];
    const server = serveLocally(new MusterClient(socketPath), 0, (line) => log.push(line));
    super(server, namespace);
    this.log = log;
    this.#stop = server.stop;
  }

  /** Also completes the pending reconciliations. */
  override async close(): Promise<void> {
    await super.close();
    await this.#stop();
  }
}
