/** Runner for the CNI plugins of a network, for one replica at a time (CNI 1.0.0, sections 2 to 5). */
import * as v from "valibot";
import { runProgram, type ProgramResult } from "../../../linux/run-program.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { findPlugin, type CniNetwork, type CniPlugin } from "./cni-network.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";

export interface CniTarget {
  readonly id: string;
  /**
   * Undefined if the network namespace is gone. In that case, plugins release only external resources, such
   * as addresses.
   */
  readonly networkNamespace: string | undefined;
}

/** The result of the last plugin in a list. The next command receives it as `prevResult`. */
export type CniResult = Readonly<Record<string, unknown>>;

/** Name of the interface inside the replica. `eth0` is the veth pair to the node. */
const cniInterface = "net1";

const timeoutMs = 60_000;
const outputBytesLimit = 1024 * 1024;
const errorLengthMax = 500;
const failureSchema = v.object({ msg: v.string(), details: v.optional(v.string()) });
const resultSchema = v.record(v.string(), v.unknown());

export class CniPlugins {
  readonly #directories: readonly string[];

  constructor(directories: readonly string[]) {
    this.#directories = directories;
  }

  /**
   * Runs ADD in list order, passing each plugin the previous result. After a failure, call `remove` to clean
   * up.
   */
  async add(network: CniNetwork, target: CniTarget): Promise<CniResult> {
    let result: CniResult | undefined;
    for (const plugin of network.plugins)
      result = v.parse(resultSchema, JSON.parse(await this.#run("ADD", plugin, { network, target, result })));
    return result ?? {};
  }

  /** Runs DEL in reverse order. Idempotent. */
  async remove(network: CniNetwork, target: CniTarget, result: CniResult | undefined): Promise<void> {
    for (const plugin of network.plugins.toReversed())
      await this.#run("DEL", plugin, { network, target, result });
  }

  async #run(
    command: "ADD" | "DEL",
    plugin: CniPlugin,
    {
      network,
      target,
      result,
    }: {
      readonly network: CniNetwork;
      readonly target: CniTarget;
      readonly result: CniResult | undefined;
    },
  ): Promise<string> {
    // The CNI spec defines `capabilities` as input for the container runtime, so it is not passed to the
    // plugin.
    const { capabilities: _, ...own } = plugin;
    const { name, cniVersion } = network;
    const request = { ...own, name, cniVersion, ...omitUndefined({ prevResult: result }) };
    const end = await runProgram([findPlugin(plugin.type, this.#directories)], {
      env: {
        PATH: process.env["PATH"],
        CNI_COMMAND: command,
        CNI_CONTAINERID: target.id,
        CNI_NETNS: target.networkNamespace ?? "",
        CNI_IFNAME: cniInterface,
        CNI_PATH: this.#directories.join(":"),
      },
      input: JSON.stringify(request),
      timeoutMs,
      outputBytesMax: outputBytesLimit,
    });
    if (end.exitCode === 0) return end.stdout;
    throw new Error(`CNI plugin ${plugin.type}, ${command}: ${formatPluginError(end)}`);
  }
}

function formatPluginError({ exitCode, stdout, stderr }: ProgramResult): string {
  const failure = parseJson(failureSchema, stdout);
  if (failure === undefined) return stderr.trim().slice(0, errorLengthMax) || `status ${exitCode}`;
  const { msg, details = "" } = failure;
  return details === "" ? msg : `${msg} (${details})`;
}
