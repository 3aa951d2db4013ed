import { afterAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { hasPrograms } from "../../test/integration/machine-needs.ts";
import { completionScript, shells } from "./usage/completion-scripts.ts";
import { completionTree, type CompletionCommand } from "./usage/completion-tree.ts";
import type { CliContext } from "./terminal/console.ts";
import { examples } from "./usage/examples.ts";
import { unsupportedCommands, otherCommands, otherOptions } from "./usage/migration-hints.ts";
import { commands, createProgram } from "./program.ts";
import { runCli } from "./run-cli.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-program-"));
afterAll(() => rmSync(directory, { recursive: true }));

function contextOf(env: Record<string, string> = {}) {
  const said = { out: "", errors: "" };
  const context: CliContext = {
    env,
    exitCode: 0,
    console: {
      write: async (data) => void (said.out += String(data)),
      writeError: async (data) => void (said.errors += String(data)),
      input: async function* () {},
      interrupted: new AbortController().signal,
      terminal: undefined,
    },
  };
  return { context, said };
}

async function muster(args: readonly string[], env: Record<string, string> = {}) {
  const { context, said } = contextOf(env);
  return { code: await runCli(args, context), ...said };
}

async function wholeTree(): Promise<readonly CompletionCommand[]> {
  const output = { out: () => {}, error: () => {} };
  return completionTree(await createProgram(contextOf().context, output));
}

describe("hints for users of other tools", () => {
  test("an unknown command gets a hint with the Muster equivalent, and every equivalent exists", async () => {
    expect((await muster(["rm", "web"])).errors).toEndWith("next: use muster delete NAME\n");
    expect((await muster(["image", "list"])).errors).toEndWith("next: use muster image ls\n");
    expect((await muster(["compose", "up", "-d"])).errors).toEndWith("muster apply -f FILE --wait\n");
    expect((await muster(["stack", "frob"])).errors).toEndWith("use muster apply -f FILE\n");
    expect((await muster(["down", "--volumes"])).errors).toContain("next: muster delete --all -n PROJECT");
    expect((await muster(["exec", "web"])).errors).toEndWith("next: muster exec -it NAME -- sh\n");
    expect((await muster(["image", "frob"])).errors).toEndWith(
      "next: muster image --help lists the commands\n",
    );
    expect((await muster(["frobnicate"])).errors).toEndWith("next: muster --help lists the commands\n");
    expect((await muster(["run", "-d", "nginx"])).errors).toContain("always runs in the background");
    const names = new Set(commands.map(({ name }) => name));
    for (const [theirs, ours] of otherCommands) {
      expect(names).not.toContain(theirs);
      const [, first = ""] = ours.split(" ");
      if (first !== "--version") expect(names).toContain(first);
    }
  });

  test("another tool's option gets a hint with the equivalent, or the reason why there is none", async () => {
    const saysOf = async (...args: readonly string[]): Promise<string> => (await muster(args)).errors;
    expect(await saysOf("run", "--ip", "192.0.2.7", "x")).toBe(
      "muster: unknown option '--ip'\nnext: not supported: replica addresses are assigned automatically; -p publishes a port\n",
    );
    expect(await saysOf("run", "-m", "512m", "x")).toEndWith("next: --memory, an amount such as 512Mi\n");
    expect(await saysOf("run", "--mount=type=bind,src=/a,dst=/b", "x")).toContain("next: -v SOURCE:TARGET");
    expect(await saysOf("run", "--restart", "unless-stopped", "x")).toContain("next: --restart always");
    expect(await saysOf("apply", "web.yaml")).toEndWith("next: muster apply -f FILE\n");
    expect(await saysOf("login")).not.toContain("logs");
    expect(await saysOf("image", "ls", "-q")).toEndWith(
      "next: muster image ls --json prints machine-readable output\n",
    );
    expect(await saysOf("image", "prune", "-a")).toEndWith("next: --all\n");
    expect(await saysOf("run", "--volum", "a:/b", "x")).toContain("(Did you mean --volume?)");
    const tree = await wholeTree();
    for (const theirs of otherOptions.keys()) {
      const [, command = "", option = ""] = /^([a-z ]+) (-\S+)$/.exec(theirs) ?? [];
      const own = tree.find(({ path }) => path === `/${command.replace(" ", "/")}`);
      expect(own?.options.flatMap(({ names }) => names) ?? []).not.toContain(option);
    }
    const names = new Set(commands.map(({ name }) => name));
    for (const theirs of unsupportedCommands.keys()) expect(names).not.toContain(theirs);
  });

  test("help COMMAND prints the same as COMMAND --help", async () => {
    const { code, out } = await muster(["help", "scale"]);
    expect([code, out]).toEqual([0, (await muster(["scale", "--help"])).out]);
  });

  test("help COMMAND SUBCOMMAND prints the help of the subcommand", async () => {
    expect(await muster(["help", "volume", "rm"])).toEqual(await muster(["volume", "rm", "--help"]));
  });

  test("help for an unknown command is a usage error", async () => {
    const { code, errors } = await muster(["help", "nonsense"]);
    expect([code, errors]).toEqual([
      2,
      "muster: unknown command 'nonsense'\nnext: muster --help lists the commands\n",
    ]);
  });
});

describe("help", () => {
  test("entrance is a hidden alias of ingress, with the same subcommands and flags", async () => {
    expect((await muster(["--help"])).out).not.toContain("entrance");
    for (const subcommand of [[], ["certificate"], ["password"], ["release"]]) {
      const help = await muster(["ingress", ...subcommand, "--help"]);
      expect(help.out).toStartWith(`Usage: muster ${["ingress", ...subcommand].join(" ")} [options]`);
      expect(await muster(["entrance", ...subcommand, "--help"])).toEqual(help);
    }
  });

  test("lists every command in one short group, with the common commands first", async () => {
    const { out } = await muster(["--help"]);
    const groups = out.split("\n\n").filter((part) => part.startsWith("Commands:"));
    const names = groups.map((group) => group.match(/(?<=^ {2})[a-z-]+/gm) ?? []);
    expect(groups[0]).toStartWith("Commands: common\n");
    expect(names[0]).toEqual(expect.arrayContaining(["up", "run", "apply", "ps", "logs"]));
    expect(names.flat()).toEqual([...commands.map(({ name }) => name), "help"]);
    expect(names.filter(({ length }) => length < 2 || length > 10)).toEqual([]);
  });

  test("has examples for every command", async () => {
    const names = commands.map(({ name }) => name);
    expect(names.filter((name) => (examples[name] ?? []).length === 0)).toEqual([]);
  });

  test("shows a default value as the user would type it", async () => {
    const help = (await muster(["run", "--help"])).out.replaceAll(/\s+/g, " ");
    expect(help).toContain("(one of always, on-failure, never; default: always)");
    expect(help).not.toContain("[object");
  });

  test("uses only existing flags in its examples", async () => {
    const tree = await wholeTree();
    const flagsOf = (path: string): readonly string[] =>
      tree.find((command) => command.path === path)?.options.flatMap(({ names }) => names) ?? [];
    const breaches: string[] = [];
    const names = commands.map(({ name }) => name);
    for (const [name, lines] of Object.entries(examples).filter(([one]) => names.includes(one)))
      for (const line of lines) {
        const args =
          line
            .split(/[|<>&]/)[0]
            ?.split(" -- ")[0]
            ?.split(" ") ?? [];
        const sub = tree.find(({ path }) => path === `/${name}/${args[2]}`);
        for (const word of args.filter((one) => /^-[a-z-]/.test(one))) {
          const known = [...flagsOf(`/${name}`), ...(sub === undefined ? [] : flagsOf(sub.path))];
          const single = /^-[a-z]{2,}$/.test(word)
            ? [...word.slice(1)].map((letter) => `-${letter}`)
            : [word];
          if (!single.every((flag) => known.includes(flag))) breaches.push(`${line}: ${word}`);
        }
      }
    expect(breaches).toEqual([]);
  });

  test("formats durations, choices and lists as the user would type them", async () => {
    const { out } = await muster(["scale", "--help"]);
    expect(out).toContain("(default: 60s)");
    expect(out).not.toContain("60000");
    expect(out).toContain("Examples:\n  muster scale web 5 --wait\n");
    expect((await muster(["up", "--help"])).out).not.toContain("default: [])");
    expect((await muster(["--help"])).out).toContain("Exit codes: 0 success");
  });

  test("up --show-config shows flags as settings, and an invalid flag is named in the error", async () => {
    const flags = [
      "--join",
      "h,i:2",
      "--join",
      "j",
      "--label",
      "a=1",
      "--cpu",
      "500m",
      "--log-level",
      "warn",
    ];
    const shown = await muster(["up", "--show-config", "--json", "--config", "/dev/null", ...flags]);
    const settings: readonly { setting: string; value: string; from: string }[] = JSON.parse(shown.out);
    expect(
      settings.filter(({ from }) => from === "flag").map(({ setting, value }) => [setting, value]),
    ).toEqual([
      ["join", "h:7440,i:2,j:7440"],
      ["labels", "a=1"],
      ["cpu", "500m"],
      ["logLevel", "warn"],
    ]);
    for (const [flag, value] of [
      ["--join", "h,,i"],
      ["--failure-timeout-factor", "0"],
      ["--failure-timeout-factor", "1.5"],
      ["--label", "a"],
      ["--cpu", "much"],
      ["--log-level", "loud"],
    ] as const) {
      const { code, errors } = await muster(["up", flag, value]);
      expect([flag, code, errors.includes(flag)]).toEqual([flag, 2, true]);
    }
    expect((await muster(["up", "--invite", "a", "--invite-file", "b"])).errors).toContain("--invite-file");
  });

  test("takes the default data directory and namespace from the environment", async () => {
    const env = { MUSTER_DATA_DIR: "/srv/muster", MUSTER_NAMESPACE: "shop" };
    const out = (await muster(["--help"], env)).out.replaceAll(/\s+/g, " ");
    expect(out).toContain("(default: /srv/muster)");
    expect(out).toContain("(default: shop)");
    expect((await muster(["ps"], { MUSTER_DATA_DIR: directory })).errors).toContain(
      join(directory, "muster.sock"),
    );
    const other = { MUSTER_SOCKET: "/elsewhere.sock", MUSTER_DATA_DIR: directory };
    expect((await muster(["ps"], other)).errors).toContain("/elsewhere.sock");
    const typed = await muster(["ps", "--data-dir", join(directory, "typed")], other);
    expect(typed.errors).toContain(join(directory, "typed", "muster.sock"));
    const bad = await muster(["ps"], { MUSTER_NAMESPACE: "No Name" });
    expect([bad.code, bad.errors]).toEqual([2, expect.stringContaining("$MUSTER_NAMESPACE")]);
  });
});

/** Returns the sorted completions that a shell offers with the cursor at the end of `line`. */
async function proposals(shell: (typeof shells)[number], line: string): Promise<readonly string[]> {
  const script = join(directory, `muster.${shell}`);
  await Bun.write(script, completionScript(shell, await wholeTree()));
  const args = line.split(" ");
  const asked = {
    bash: [
      "bash",
      "--norc",
      "-c",
      `source "$1"; shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _muster; printf '%s\\n' "\${COMPREPLY[@]}"`,
      "-",
      script,
      ...args,
    ],
    // The zsh completion system needs a terminal, so the test replaces its functions with stubs.
    zsh: [
      "zsh",
      "-f",
      "-c",
      `_files() { print @path; }; compdef() {}; _describe() { print -l -- \${\${(P)2}%%:*}; }; script=$1; shift; source $script; words=("$@"); CURRENT=$#; PREFIX=$words[CURRENT]; _muster`,
      "-",
      script,
      ...args,
    ],
    fish: [
      "fish",
      "--no-config",
      "-c",
      `function muster; end; source $argv[1]; complete -C "$argv[2]"`,
      script,
      line,
    ],
  }[shell];
  const child = Bun.spawn(asked, { cwd: directory, stdio: ["ignore", "pipe", "pipe"] });
  const [out, errors] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
  ]);
  expect([shell, line, await child.exited, errors]).toEqual([shell, line, expect.any(Number), ""]);
  return out
    .split("\n")
    .map((one) => one.split("\t")[0] ?? "")
    .filter((one) => one !== "" && one.startsWith(args.at(-1) ?? ""))
    .toSorted();
}

describe("completion", () => {
  for (const shell of shells) {
    const isThere = hasPrograms(`completion in ${shell}`, [shell]);
    test.skipIf(!isThere)(`in ${shell} offers commands, options and values`, async () => {
      expect(await proposals(shell, "muster sc")).toEqual(["scale"]);
      expect(await proposals(shell, "muster --data-dir /x sta")).toEqual(["stats", "status"]);
      expect(await proposals(shell, "muster cohort s")).toEqual(["show"]);
      expect(await proposals(shell, "muster scale --ti")).toEqual(["--timeout"]);
      expect(await proposals(shell, "muster up --log-level d")).toEqual(["debug"]);
      expect(await proposals(shell, "muster run --restart on")).toEqual(["on-failure"]);
      expect(await proposals(shell, "muster cp web:/tmp/a(1 sta")).not.toContain("status");
      expect(await proposals(shell, "muster ing")).toEqual(["ingress"]);
      expect(await proposals(shell, "muster ingress cert")).toEqual(["certificate"]);
      expect(await proposals(shell, "muster add ing")).toEqual(["ingress"]);
      expect(await proposals(shell, "muster events --timel")).toEqual(["--timeline"]);
      expect(await proposals(shell, "muster chaos web --kill le")).toEqual(["leader"]);
      expect(await proposals(shell, "muster completion z")).toEqual(["zsh"]);
    });
  }

  test("covers all commands, and gets deployment names from the agent", async () => {
    const tree = await wholeTree();
    expect(tree.filter(({ path }) => path.split("/").length === 2).map(({ path }) => path.slice(1))).toEqual(
      commands.map(({ name }) => name),
    );
    const inspect = tree.find(({ path }) => path === "/inspect");
    expect(inspect?.argument).toEqual({ kind: "deployment" });
    const silent = await muster(["completion", "names"], { MUSTER_SOCKET: join(directory, "none") });
    expect(silent).toEqual({ code: 0, out: "", errors: "" });
  });
});
