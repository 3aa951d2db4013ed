/** What the flags of `muster run` declare, checked as a manifest is. */
import { Option } from "@commander-js/extra-typings";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { FileSpec, ReplicaTemplate } from "../../../model/spec.ts";
import { pidsDefault, singleContainer, stopTimeoutMsDefault } from "../../../model/template.ts";
import { canonicalResolvers, canonicalTemplate } from "../../manifest/canonical.ts";
import { conflictsOf } from "../../manifest/conflicts.ts";
import {
  contentLengthMax,
  parseHostname,
  parsePath,
  parsePids,
  parseRuntime,
  parseStopSignal,
  parseTmpfs,
  parseUser,
  type FilePlace,
} from "../../manifest/container-values.ts";
import {
  labelPattern,
  parseImage,
  parseName,
  parsePort,
  parseReplicas,
  stopTimeoutMsMax,
  whyNoText,
} from "../../manifest/fields.ts";
import { formatPath } from "../../manifest/field-path.ts";
import { parseCpu, parseMemory, parseSpan } from "../../manifest/quantity.ts";
import type { Program } from "../root.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag, flags as repeated } from "../terminal/flags.ts";
import { readAtMost } from "../../client/bounded-input.ts";
import { parseVariable, type Variable } from "../terminal/variables.ts";
import {
  addHost,
  after,
  alias,
  allow,
  capAdd,
  capDrop,
  constraint,
  cpuReservation,
  device,
  dns,
  dnsOption,
  dnsSearch,
  everywhere,
  file,
  guarantee,
  ipc,
  memoryReservation,
  network,
  perNode,
  pid,
  prefer,
  priority,
  privately,
  allSystemCalls,
  groupAdd,
  privileged,
  pull,
  restart,
  secret,
  shmSize,
  sysctl,
  tolerate,
  ulimit,
  volume,
} from "./run-options.ts";
import { waitTimeoutMsDefault } from "./writes.ts";

/** The command with its flags: each stands here, and below where it goes. */
export function runCommand(program: Program) {
  return program
    .command("run")
    .argument("<image>", "image reference, such as registry.example.com/team/app:1.2", flag(parseImage))
    .argument("[command...]", "replaces the image's command; options behind it are its own")
    .option("--name <name>", "name of the deployment (default: the image's)", flag(parseName))
    .option("-r, --replicas <number>", "how many there shall be", flag(parseReplicas), 1)
    .option(
      "-p, --publish <port>",
      "[[ADDRESS:]PUBLISHED:]CONTAINER[/PROTOCOL], such as 8080:80, auto:80 for a port that is free, 127.0.0.1:8080:80 for the node alone, or 192.0.2.7:8080:80; may be repeated",
      repeated(parsePort),
      [],
    )
    .addOption(alias)
    .addOption(allow)
    .addOption(privately)
    .addOption(after)
    .addOption(constraint)
    .addOption(prefer)
    .addOption(tolerate)
    .addOption(perNode)
    .addOption(everywhere)
    .addOption(priority)
    .addOption(guarantee)
    .option(
      "-e, --env <name=value>",
      "variable of the environment, or the name of one of yours; may be repeated",
      repeated(parseVariable),
      [],
    )
    .option(
      "--env-file <file>",
      "lines as of -e, quotes and # taken as they are, and before those; may be repeated",
      (path: string, previous: readonly string[]): readonly string[] => [...previous, path],
      [],
    )
    .option(
      "-l, --label <name=value>",
      "label of the deployment; may be repeated",
      repeated(parseLabelLine),
      [],
    )
    .addOption(volume)
    .option("--tmpfs <target>", "TARGET[:SIZE], memory; may be repeated", repeated(parseTmpfs), [])
    .addOption(file)
    .addOption(secret)
    .option("--entrypoint <program>", "replaces the image's entrypoint; '' for none")
    .option("-u, --user <user>", "USER[:GROUP], names of the image or numbers", flag(parseUser))
    .option("-w, --workdir <path>", "where the program starts", flag(parsePath))
    .option("--hostname <name>", "what the machine is called inside", flag(parseHostname))
    .addOption(addHost)
    .addOption(network)
    .addOption(dns)
    .addOption(dnsSearch)
    .addOption(dnsOption)
    .option("--cpu <amount>", "most CPU that it gets, and what is reserved, such as 500m", flag(parseCpu), 0)
    .addOption(cpuReservation)
    .option(
      "--memory <amount>",
      "most memory that it gets, and what is reserved, such as 64Mi",
      flag(parseMemory),
      0,
    )
    .addOption(memoryReservation)
    .option("--disk <amount>", "most bytes of its own layer and logs, such as 1Gi", flag(parseMemory), 0)
    .option("--pids <number>", "most processes at a time", flag(parsePids), pidsDefault)
    .addOption(ulimit)
    .addOption(shmSize)
    .addOption(sysctl)
    .addOption(pid)
    .addOption(ipc)
    .addOption(device)
    .addOption(privileged)
    .addOption(allSystemCalls)
    .addOption(groupAdd)
    .addOption(capAdd)
    .addOption(capDrop)
    .option("--read-only", "it cannot write to its image")
    .option("--allow-new-privileges", "set-user-id programs work")
    .option("--user-namespace", "root inside is an unprivileged user of the machine")
    .option("--init", "a small init is its first process")
    .option("-i, --interactive", "keep its standard input open for muster attach")
    .option("-t, --tty", "give it a terminal")
    .option("--runtime <name>", "what runs it, such as crun (default: the node's)", flag(parseRuntime))
    .option("--stop-signal <signal>", "what asks it to end (default: the image's)", flag(parseStopSignal))
    .addOption(
      new Option("--stop-timeout <span>", "time between that and the kill")
        .argParser(flag(parseStopTimeout))
        .default(stopTimeoutMsDefault, "10s"),
    )
    .addOption(pull)
    .addOption(restart)
    .option("--manifest", "print a manifest that declares the same, and run nothing")
    .option("--wait", "until all replicas run")
    .option("--timeout <span>", "how long to wait", flag(parseSpan), waitTimeoutMsDefault);
}

type RunFlags = ReturnType<ReturnType<typeof runCommand>["opts"]>;

/** Reads the files that `--file` names; throws a usage failure for what cannot be read or does not fit together. */
export async function templateOfFlags(
  image: string,
  command: readonly string[],
  flags: RunFlags,
  signal: AbortSignal,
): Promise<ReplicaTemplate> {
  const { entrypoint, workdir, user, hostname, runtime, stopSignal } = flags;
  const template = singleContainer(
    {
      image,
      pull: flags.pull,
      ...(entrypoint === undefined ? {} : { entrypoint: entrypoint === "" ? [] : [entrypoint] }),
      ...(command.length === 0 ? {} : { command }),
      env: textsOf("--env", [
        ...(await Promise.all(flags.envFile.map((path) => variablesIn(path, signal)))).flat(),
        ...flags.env.flat(),
      ]),
      ...(workdir === undefined ? {} : { workingDirectory: workdir }),
      ...(user === undefined ? {} : { user }),
      resources: {
        cpuMillis: flags.cpu,
        memoryBytes: flags.memory,
        pids: flags.pids,
        ephemeralBytes: flags.disk,
        ...(flags.cpuReservation === undefined ? {} : { reservedCpuMillis: flags.cpuReservation }),
        ...(flags.memoryReservation === undefined ? {} : { reservedMemoryBytes: flags.memoryReservation }),
      },
      ports: flags.publish,
      ...(stopSignal === undefined ? {} : { stopSignal }),
      capabilities: { add: flags.capAdd, drop: flags.capDrop },
      readOnlyRoot: flags.readOnly ?? false,
      allowNewPrivileges: flags.allowNewPrivileges ?? false,
      userNamespace: flags.userNamespace ?? false,
      ...(flags.init === true ? { init: true } : {}),
      ...(flags.interactive === true ? { stdin: true } : {}),
      ...(flags.tty === true ? { terminal: true } : {}),
      ulimits: Object.fromEntries(flags.ulimit),
      ...(flags.privileged === true ? { privileged: true } : {}),
      ...(flags.allSystemCalls === true ? { allSystemCalls: true } : {}),
      groups: flags.groupAdd,
      ...(flags.device.length === 0 ? {} : { devices: flags.device }),
      mounts: [...flags.volume, ...flags.tmpfs],
      files: await Promise.all([
        ...flags.file.map((place) => fileOf("--file", place, signal)),
        ...flags.secret.map(async (place) => ({
          ...(await fileOf("--secret", place, signal)),
          secret: true as const,
        })),
      ]),
    },
    {
      labels: textsOf("--label", flags.label),
      ...flags.restart,
      stopTimeoutMs: flags.stopTimeout,
      ...(runtime === undefined ? {} : { runtime }),
      ...(hostname === undefined ? {} : { hostname }),
      ...(flags.shmSize === undefined ? {} : { sharedMemoryBytes: flags.shmSize }),
      ...(flags.addHost.length === 0 ? {} : { extraHosts: flags.addHost }),
      ...(flags.sysctl.length === 0 ? {} : { sysctls: Object.fromEntries(flags.sysctl) }),
      ...(flags.network === undefined ? {} : { networkMode: flags.network }),
      ...canonicalResolvers({ servers: flags.dns, domains: flags.dnsSearch, options: flags.dnsOption }),
      ...(flags.pid === undefined ? {} : { pid: flags.pid }),
      ...(flags.ipc === undefined ? {} : { ipc: flags.ipc }),
    },
  );
  const conflict = conflictsOf(template, () => [])[0];
  if (conflict !== undefined) throw usageFailure(`${formatPath(conflict.path)}: ${conflict.message}`);
  return canonicalTemplate(template);
}

function textsOf(
  flag: string,
  pairs: readonly (readonly [string, string])[],
): Readonly<Record<string, string>> {
  const texts = new Map<string, string>();
  for (const [name, value] of pairs) {
    const why = whyNoText(value);
    if (why !== undefined) throw usageFailure(`${flag}: the value of ${name} ${why}`);
    texts.set(name, value);
  }
  return Object.fromEntries(texts);
}

/** Empty lines and those that begin with # say nothing, and white space before a name does not count. */
async function variablesIn(path: string, signal: AbortSignal): Promise<readonly Variable[]> {
  const lines = (await textIn("--env-file", path, signal)).replace(/^\ufeff/, "").split(/\r?\n/);
  return lines.flatMap((text, index): readonly Variable[] => {
    const line = text.trimStart();
    if (line === "" || line.startsWith("#")) return [];
    const parsed = parseVariable(line);
    if (parsed.ok) return parsed.value;
    throw usageFailure(`--env-file: ${path}:${index + 1} ${parsed.error}`);
  });
}

async function fileOf(flag: string, { source, ...file }: FilePlace, signal: AbortSignal): Promise<FileSpec> {
  return { ...file, content: await textIn(flag, source, signal) };
}

async function textIn(flag: string, source: string, signal: AbortSignal): Promise<string> {
  let content: string;
  try {
    if ((await Bun.file(source).stat()).isDirectory())
      throw usageFailure(`${flag}: ${source} is a directory`);
    const bytes = await readAtMost(source, 4 * contentLengthMax, signal);
    if (bytes === undefined) throw tooLarge(flag, source);
    content = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch (error) {
    if (error instanceof Error && "code" in error && typeof error.code === "string" && "syscall" in error)
      throw usageFailure(`${flag}: cannot read ${source}: ${error.message}`);
    if (error instanceof TypeError) throw noText(flag, source);
    throw error;
  }
  if (content.length > contentLengthMax) throw tooLarge(flag, source);
  if (content.includes("\0")) throw noText(flag, source);
  return content;
}

function tooLarge(flag: string, source: string): Error {
  return usageFailure(`${flag}: ${source} is larger than ${contentLengthMax / 1024} Ki characters`);
}

function noText(flag: string, source: string): Error {
  return usageFailure(`${flag}: ${source} is no text in UTF-8`, "put it on a volume or into the image");
}

function parseLabelLine(text: string): Outcome<readonly [string, string], string> {
  const at = text.indexOf("=");
  if (at < 0) return refused("is not of the form NAME=value");
  return labelPattern.test(text.slice(0, at))
    ? ok([text.slice(0, at), text.slice(at + 1)])
    : refused("has a name that is none for a label");
}

function parseStopTimeout(text: string): Outcome<number, string> {
  const span = parseSpan(text);
  return span.ok && span.value > stopTimeoutMsMax ? refused("is longer than an hour") : span;
}
