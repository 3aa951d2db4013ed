/**
 * The rule that keeps the client portable to macOS: no module that a client command can load depends on Linux. The
 * check follows every import from the entry point, so it covers a new command unless linux-commands.ts lists it.
 */
import { expect, test } from "bun:test";
import { dirname, join, normalize } from "node:path";
import { root, texts } from "./tree.ts";

/** The files whose dynamic imports run only on Linux, or for a command that needs Linux. */
const gates: Readonly<Record<string, RegExp>> = {
  "src/main.ts": /^src\/(child-processes|cli\/locks\/lock-main)\.ts$/,
  "src/cli/linux-commands.ts": /./,
};

const linuxModules = /^src\/(linux|adapters|lab|doctor)\//;
/** The files of `linuxModules` that use only portable interfaces. Their text is checked like any other. */
const portableModules = /^src\/(linux\/(tar-\w+|run-program|journal)|doctor\/(packages|advice))\.ts$/;

const linuxText = new RegExp(
  [
    /\bbun:ffi\b/,
    /(?<![\w.-])\/(proc|sys)\b(?![.-])[\w/${}.]*/,
    // Programs that macOS lacks, or has with other flags.
    /(?<=(spawn|spawnSync|which|runProgram|programOutput)\(\s*\[?\s*")(du|find|flock|getent|ip|nsenter|readlink|sed|setpriv|setsid|stat|systemctl|tar|timeout|unshare|xdg-open)(?=")/,
  ]
    .map(({ source }) => source)
    .join("|"),
  "g",
);

/** The text that each file may contain, although `linuxText` matches it. */
const allowed: Readonly<Record<string, RegExp>> = {
  // Scripts that run on a machine of the fleet.
  "src/cli/machine/nodes/upgrade/scripts.ts": /^\//,
  "src/cli/machine/systemd/service-unit.ts": /^\//,
  "src/client/ssh/forwarding.ts": /^\/proc\/net\/unix$/,
  // Paths in containers, or on machines of the fleet.
  "src/kubernetes/translate/pod/volumes.ts": /^\//,
  "src/kubernetes/translate/rules/pod-rules.ts": /^\//,
  "src/manifest/compose/volumes/mount-parts.ts": /^\//,
  "src/model/availability/placement-risks.ts": /^\//,
  "src/model/container/system-paths.ts": /^\//,
  // Files that may be absent.
  "src/cli/replicas/safe-path.ts": /\/fd$/,
  "src/cli/machine/self-command.ts": /\/exe$/,
  "src/cli/machine/nodes/upgrade/upgrade-nodes.ts": /\/boot_id$/,
  "src/client/ssh/private-directory.ts": /\/children$/,
  // The only file that knows the flags of GNU tar and bsdtar.
  "src/cli/archives/system-tar.ts": /^tar$/,
};

const transpilers = { ts: new Bun.Transpiler({ loader: "ts" }), tsx: new Bun.Transpiler({ loader: "tsx" }) };

/** Returns each Linux dependency of the client, with the chain of imports that leads to it. */
function linuxDependencies(sources: ReadonlyMap<string, string>): readonly string[] {
  const chains = new Map([["src/main.ts", "src/main.ts"]]);
  const found: string[] = [];
  // Iteration also visits the entries that are added on the way.
  for (const [path, chain] of chains) {
    if (linuxModules.test(path) && !portableModules.test(path)) {
      found.push(chain);
      continue;
    }
    const transpiler = transpilers[path.endsWith("x") ? "tsx" : "ts"];
    // The output has neither comments nor imports of types.
    const text = transpiler.transformSync(sources.get(path) ?? "");
    for (const [match] of text.matchAll(linuxText))
      if (allowed[path]?.test(match) !== true) found.push(`${chain}: ${match}`);
    for (const { kind, path: name } of transpiler.scanImports(text)) {
      const next = normalize(join(dirname(path), name));
      const isGated = kind === "dynamic-import" && gates[path]?.test(next) === true;
      if (sources.has(next) && !isGated && !chains.has(next)) chains.set(next, `${chain} -> ${next}`);
    }
  }
  return found;
}

test("no client command can load code that depends on Linux", () => {
  expect(linuxDependencies(texts)).toEqual([]);
});

// On macOS, the help and the completions load these modules too.
test("the commands that need Linux load without its C library", () => {
  const script = `const contents = (await Bun.file("src/linux/libc.ts").text()).replace('"libc.so.6"', '"absent"');
    Bun.plugin({ name: "libc", setup: (build) => build.onLoad({ filter: /linux.libc\\.ts$/ }, () => ({ loader: "ts", contents })) });
    const { linuxCommands } = await import("./src/cli/linux-commands.ts");
    for (const load of Object.values(linuxCommands)) await load();
    console.log("loaded");
    (await import("./src/linux/libc.ts")).openLibc({ close: {} });`;
  const { stdout, stderr } = Bun.spawnSync([process.execPath, "-e", script], { cwd: root });
  expect(stdout.toString()).toBe("loaded\n");
  expect(stderr.toString()).toContain('Failed to open library "absent"');
});

test.each([
  ['import "bun:ffi";', ": bun:ffi"],
  ["Bun.file(`/proc/${process.pid}/stat`);", ": /proc/${process.pid}/stat"],
  ['Bun.file("/sys/class/net");', ": /sys/class/net"],
  ['Bun.spawn(["setsid", "ssh"]);', ": setsid"],
  ['await import("../linux/libc.ts");', " -> src/linux/libc.ts"],
])("the rule reports a new command with %s", (line, ending) => {
  const sources = new Map([
    ["src/main.ts", 'import "./cli/program.ts";'],
    ["src/cli/program.ts", 'await import("./new.ts");'],
    ["src/cli/new.ts", line],
    ["src/linux/libc.ts", ""],
  ]);
  expect(linuxDependencies(sources)).toEqual([
    `src/main.ts -> src/cli/program.ts -> src/cli/new.ts${ending}`,
  ]);
});
