/**
 * Project rules that neither the compiler nor the linter checks. Each test collects all violations before it fails, so
 * one run shows them all. ARCHITECTURE.md explains where code goes.
 */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { basename, dirname, join, normalize } from "node:path";
import { oldestProtocol } from "../src/model/fleet/protocol.ts";
import { releases } from "./releases/releases.ts";
import { code, isTest, linesWith, list, root, textOf, texts } from "./tree.ts";

const self = "test/tidy.test.ts";

/** All files except this one, which contains the patterns that it searches for. */
const others = [...texts.keys()].filter((path) => path !== self);

/** Files that a file imports by a relative path, types and lazy imports included. */
function importsOf(path: string): readonly string[] {
  const found = textOf(path).matchAll(/(?:\bfrom|\bimport|\bimport\()\s*"(\.[^"]+)"/g);
  return [...found].map((match) => normalize(join(dirname(path), match[1] ?? "")));
}

/** Files that a file names in a string: a script to run in a child, beside it or from the root. */
function filesNamedBy(path: string): readonly string[] {
  const names = [...textOf(path).matchAll(/["'`/]([\w./-]+\.ts)["'`]/g)].map((match) => match[1] ?? "");
  return names
    .flatMap((name) => [normalize(join(dirname(path), name)), normalize(name)])
    .filter((one) => texts.has(one));
}

test("no file or folder has a generic name", () => {
  const forbidden = /^(utils?|helpers?|common|misc|shared|managers?|index|types|constants)$/;
  const breaches = code.filter((path) => {
    const parts = path.replace(/(\.\w+)*\.tsx?$/, "").split("/");
    return parts.some((part) => forbidden.test(part)) || !parts.every((part) => /^[a-z0-9.-]+$/.test(part));
  });
  expect(breaches).toEqual([]);
});

test("src is at most three folders deep below a layer's own", () => {
  expect(code.filter((path) => path.startsWith("src/") && path.split("/").length > 6)).toEqual([]);
});

/** Returns the layer that a file belongs to. */
function layerOf(path: string): string {
  const [top, layer, name, ...rest] = path.split("/");
  if (top !== "src" || layer === undefined) return top ?? "";
  if (name === undefined) return "main";
  if (layer === "core") return rest.length === 0 ? "core" : `core/${name}`;
  return layer === "adapters" ? `adapters/${name}` : layer;
}

/** The layers that each layer may import. `core` is the shared machine.ts and rng.ts, and `core/*` is any core. */
const arrows: Readonly<Record<string, readonly string[]>> = {
  model: [],
  linux: ["model"],
  wire: ["model"],
  core: ["model"],
  "core/*": ["model", "core"],
  ports: ["model", "core"],
  "adapters/*": ["ports", "model", "linux", "wire", "core"],
  api: ["model"],
  format: ["model"],
  migrations: ["ports", "wire", "core/*", "model"],
  node: ["api", "ports", "wire", "core", "core/*", "format", "model"],
  manifest: ["api", "wire", "format", "model"],
  server: ["manifest", "node", "api", "ports", "wire", "format", "model"],
  client: ["manifest", "api", "format", "model"],
  kubernetes: ["client", "manifest", "api", "wire", "format", "model"],
  applying: ["kubernetes", "client", "manifest", "api", "wire", "format", "model"],
  addons: ["applying", "kubernetes", "client", "api", "format", "model"],
  backup: ["server", "client", "manifest", "node", "wire", "model"],
  doctor: ["client", "manifest", "format", "model"],
  cli: [
    "addons",
    "applying",
    "kubernetes",
    "backup",
    "doctor",
    "server",
    "client",
    "manifest",
    "node",
    "api",
    "format",
    "model",
  ],
  lab: ["cli", "client", "manifest", "api", "model"],
  main: ["cli", "backup"],
};

/** Imports that are allowed although the layer rules forbid them, each with its reason. */
const exceptions: readonly { readonly from: string; readonly to: string; readonly why: string }[] = [
  { from: "src/node/compose.ts", to: "src/adapters/", why: "the one composition root" },
  { from: "src/node/compose.ts", to: "src/migrations/migrate.ts", why: "it opens the database" },
  {
    from: "src/core/directory/kinds/",
    to: "src/wire/",
    why: "a kind of record has its schema beside its rules",
  },
  ...["bytes", "cpu", "duration", "counting"].map((name) => ({
    from: "src/core/",
    to: `src/format/${name}.ts`,
    why: "cores write numbers into replicated reasons and events",
  })),
  { from: "src/child-processes.ts", to: "src/adapters/", why: "the table of child processes" },
  {
    from: "src/adapters/images/registry/registry-child.ts",
    to: "src/adapters/system/",
    why: "a child process is its own composition root",
  },
  {
    from: "src/cli/replicas/sanitize-archive.ts",
    to: "src/linux/tar-",
    why: "an archive from a container is checked before it is unpacked",
  },
  {
    from: "src/cli/volumes/archives/checked-archive.ts",
    to: "src/linux/tar-",
    why: "an export is checked before it is unpacked",
  },
  { from: "src/cli/archives/", to: "src/linux/tar-", why: "an archive is adapted to the system's tar" },
  { from: "src/cli/images/partial-archive.ts", to: "src/linux/tar-", why: "an upload repacks an archive" },
  ...["cli", "doctor", "backup", "server/users", "lab"].map((folder) => ({
    from: `src/${folder}/`,
    to: "src/linux/run-program.ts",
    why: "it runs the machine's tools",
  })),
  {
    from: "src/server/users/",
    to: "src/linux/file-lock.ts",
    why: "only one agent may own the users' sockets",
  },
  {
    from: "src/cli/locks/",
    to: "src/linux/",
    why: "a command under a lock is killed with all its descendants",
  },
  {
    from: "src/cli/addons/container-main.ts",
    to: "src/linux/network/floating-address.ts",
    why: "it passes the system calls to the floating-ip add-on, which may not import them",
  },
  {
    from: "src/doctor/",
    to: "src/linux/init-programs.ts",
    why: "it must find the same init program as the agent",
  },
  {
    from: "src/doctor/gather-network.ts",
    to: "src/node/compose.ts",
    why: "it inspects the network with the agent's adapters",
  },
  { from: "src/cli/machine/", to: "src/linux/processes.ts", why: "it waits for the agent's process to exit" },
  ...["src/cli/", "src/node/compose.ts"].map((from) => ({
    from,
    to: "src/linux/journal.ts",
    why: "its standard error can be the journal",
  })),
  ...["src/doctor/gather.ts", "src/lab/cgroups.ts"].map((from) => ({
    from,
    to: "src/linux/cgroup-root.ts",
    why: "doctor and the lab must treat the cgroup root as the agent does",
  })),
  ...["src/lab/lab.ts", "src/lab/machine-agent.ts"].map((from) => ({
    from,
    to: "src/adapters/fabrics/host/wireguard/preflight.ts",
    why: "it tests for WireGuard as the agent does",
  })),
  { from: "src/lab/lossy-disk.ts", to: "src/linux/", why: "it attaches loop devices, and calls ioctl" },
  { from: "src/cli/version.ts", to: "package.json", why: "the version is written there, once" },
  { from: "src/cli/linux-commands.ts", to: "src/lab/", why: "the command table includes the lab's commands" },
];

const wildcard = (layer: string): string => layer.replace(/^(core|adapters)\/.*/, "$1/*");

/** Tests in these layers may start a node, a server and a client, whichever layer they test. */
const aboveNode = [
  "format",
  "manifest",
  "server",
  "client",
  "kubernetes",
  "applying",
  "backup",
  "doctor",
  "cli",
];

function isAllowed(path: string, target: string): boolean {
  const from = layerOf(path);
  const to = layerOf(target);
  if (from === to) return true;
  // A test may also import other cores and test support. The rules for adapters still apply to it.
  const isOfTests = isTest(path) || path.includes("/testing/");
  if (isOfTests && (to === "test" || to === "format" || wildcard(to) === "core/*")) return true;
  if (isOfTests && aboveNode.includes(from) && [...aboveNode, "node", "ports", "wire"].includes(to))
    return true;
  if ((arrows[wildcard(from)] ?? []).includes(wildcard(to))) return true;
  return exceptions.some((one) => path.startsWith(one.from) && target.startsWith(one.to));
}

test("imports follow the layer rules", () => {
  const breaches = code
    .filter((path) => path.startsWith("src/"))
    .flatMap((path) => importsOf(path).map((target) => ({ path, target })))
    .filter(({ path, target }) => !isAllowed(path, target))
    .map(({ path, target }) => `${path} imports ${target}`);
  expect(breaches).toEqual([]);
});

/** Maps each file that `starts` import, directly or not, to the file that imports it first. */
function transitiveImports(starts: readonly string[]): ReadonlyMap<string, string | undefined> {
  const importers = new Map<string, string | undefined>(starts.map((path) => [path, undefined]));
  // Iteration also visits the entries that are added on the way.
  for (const path of importers.keys())
    for (const next of importsOf(path))
      if (texts.has(next) && !importers.has(next)) importers.set(next, path);
  return importers;
}

/** The import chains by which non-test files that match `from` first reach a file that matches `to`. */
function importChains(from: RegExp, to: RegExp): readonly string[] {
  const importers = transitiveImports(code.filter((path) => from.test(path) && !isTest(path)));
  const chainTo = (path: string | undefined): readonly string[] =>
    path === undefined ? [] : [...chainTo(importers.get(path)), path];
  return [...importers]
    .filter(([path, importer = ""]) => to.test(path) && !to.test(importer))
    .map(([path]) => chainTo(path).join(" -> "));
}

test("the API's types and clients do not import the agent, even transitively or for types", () => {
  const clients = /^src\/(api|format|client|manifest|kubernetes|applying|addons)\//;
  expect(importChains(clients, /^src\/(node|core|server|ports|adapters|linux|cli)\//)).toEqual([]);
});

test("the agent names no Kubernetes kind", () => {
  const files = code.filter((path) => /^src\/(core|node|server|wire)\//.test(path) && !isTest(path));
  const kinds =
    /\b(ConfigMap|CronJob|(Daemon|Replica|Stateful)Set|NetworkPolicy|PersistentVolumeClaim|Pod)s?\b/;
  expect(linesWith(files, kinds)).toEqual([]);
});

test("cores do not depend on the node's time zone database", () => {
  expect(importChains(/^src\/core\/(?!.*\/testing\/)/, /^src\/model\/jobs\/calendar\.ts$/)).toEqual([]);
});

test("an add-on imports nothing of the agent", () => {
  const folderOf = (path: string): string | undefined => /^src\/addons\/([^/]+)\//.exec(path)?.[1];
  const folders = importsOf("src/addons/table.ts").flatMap((path) => folderOf(path) ?? []);
  const breaches = folders.flatMap((folder) => {
    const files = code.filter((path) => folderOf(path) === folder && !isTest(path));
    const allowed = /^src\/((model|format|api|client|kubernetes|applying)\/|addons\/(addon\.ts$|tokens\/))/;
    return files.flatMap((path) =>
      importsOf(path)
        .filter((target) => folderOf(target) !== folder && !allowed.test(target))
        .map((target) => `${path} imports ${target}`),
    );
  });
  expect(breaches).toEqual([]);
});

test("applying uses neither the CLI nor the agent", () => {
  const files = code.filter((path) => path.startsWith("src/applying/"));
  const imports = files.flatMap((path) =>
    importsOf(path)
      .filter((target) => /^src\/(cli|server|node)\//.test(target))
      .map((target) => `${path} imports ${target}`),
  );
  const ofCommandLine =
    /\b(process|console|Bun\.(stdin|stdout|stderr|env|argv))\b[.[]|commander|[ "`]--[a-z]/;
  expect([...imports, ...linesWith(files, ofCommandLine)]).toEqual([]);
});

test("the dashboards' state needs no package and no runtime API, so it runs in a browser", () => {
  const needed = new Set(code.filter((path) => path.startsWith("src/addons/ui/state/") && !isTest(path)));
  for (const path of needed) for (const next of importsOf(path)) needed.add(next);
  expect(linesWith([...needed], /^(import|\}).* from "[^.]|^[^*/]*\b(Bun|Buffer|process)\.\w/)).toEqual([]);
});

test("a module of src/node imports only the modules that ARCHITECTURE.md lists before it", () => {
  const [, listed = ""] = /^ {2}node\/.*\n((?: {4}.*\n)+)/m.exec(textOf("ARCHITECTURE.md")) ?? [];
  const modules = [...listed.matchAll(/^ {4}(\w+)\//gm)].map(([, name]) => name);
  const rankOf = (path: string): number => modules.indexOf(/^src\/node\/(\w+)\//.exec(path)?.[1]);
  const breaches = code
    .filter((path) => rankOf(path) >= 0 && !isTest(path))
    .flatMap((path) =>
      importsOf(path)
        .filter((target) => rankOf(target) > rankOf(path))
        .map((target) => `${path} imports ${target}`),
    );
  expect(modules).toContain("requests");
  expect(breaches).toEqual([]);
});

test("only node/fleet reads the member list", () => {
  const others = code.filter((path) => /^src\/(?!node\/fleet\/|core\/)/.test(path) && !isTest(path));
  const advice = "In a very large fleet no node knows all members. Use node/fleet/discovery/discovery.ts.";
  expect(linesWith(others, /\b(members|allKnownMembers|knownNodes)\(\)/), advice).toEqual([]);
});

test("only the resolver of names knows how a shared replicated volume is stored", () => {
  // The first file resolves the arguments of volume commands, and the second `volume:NAME` in other commands.
  const resolver = ["src/cli/volumes/volume-target.ts", "src/cli/terminal/target.ts"];
  const clients = code.filter(
    (path) => /^src\/(cli|client|addons)\//.test(path) && !isTest(path) && !resolver.includes(path),
  );
  const pattern = /\b(holderNameOf|heldVolumesOf)\b|[sS]pec\??\.holder\b/;
  expect(linesWith(clients, pattern), "Use src/model/storage/volumes.ts.").toEqual([]);
});

test("src imports neither the simulator nor the benchmarks", () => {
  expect(
    linesWith(
      code.filter((path) => path.startsWith("src/")),
      /from "[^"]*\/(sim|bench)\//,
    ),
  ).toEqual([]);
});

test("unshipped code of cores and adapters is in testing/ or named memory-*", () => {
  const shipped = transitiveImports(["src/main.ts", "src/adapters/runtimes/wasm/runner/main.ts"]);
  const says = /^src\/core\/.*\/testing\/|^src\/adapters\/.*\/memory-/;
  const breaches = code
    .filter((path) => /^src\/(core|adapters)\//.test(path) && !isTest(path))
    .filter((path) => says.test(path) === shipped.has(path));
  expect(breaches).toEqual([]);
});

test("errorMessage and sleep have no copies", () => {
  const sources = code.filter((path) => path.startsWith("src/") && !isTest(path));
  const copies =
    /instanceof Error \? \w+\.message : String\(|, undefined, \{ signal.*\}\)\.catch\(\(\) => \{\}\)/;
  const files = linesWith(sources, copies).map((line) => line.split(":", 1)[0]);
  expect(files, "use errorMessage() or sleep()").toEqual([
    "src/client/sleep.ts",
    "src/model/error-message.ts",
  ]);
});

test("the program imports nothing from a testing/ folder", () => {
  expect(importChains(/^src\/main\.ts$/, /\/testing\//)).toEqual([]);
});

const shippedSources = code.filter(
  (path) => path.startsWith("src/") && !isTest(path) && !path.includes("/testing/"),
);

test("only the migrations and the protocol's file name a release", () => {
  const files = shippedSources.filter(
    (path) => !/^src\/(migrations\/|model\/fleet\/protocol\.ts$)/.test(path),
  );
  const versions = releases.map(({ version }) => RegExp.escape(version)).join("|");
  // The lookarounds exclude IP addresses.
  const pattern = new RegExp(`(?<![\\d.])(${versions})(?!\\.?\\d)|\\bMuster \\d+\\.\\d`);
  const advice = "Describe the shape of the data, or use `oldestRelease`. Old rows belong in src/migrations.";
  expect(linesWith(files, pattern), advice).toEqual([]);
});

test("no gate names a protocol version that every member has", () => {
  const version = `(${Array.from({ length: oldestProtocol }, (_, at) => at + 1).join("|")})\\b`;
  const calls = new RegExp(
    `\\b(behind\\(|(isBehind|outdatedNodeNames|supportsProtocol)\\(.*, )${version}\\)`,
  );
  const constants = new RegExp(`(\\bsince: |Since = )${version}`);
  expect([
    ...linesWith(shippedSources, calls),
    ...linesWith(["src/model/fleet/protocol.ts"], constants),
  ]).toEqual([]);
});

test("only libc.ts calls dlopen", () => {
  // Bun falls back to the working directory when it cannot find a library, and agents run as root.
  const opened = linesWith(others, /\bdlopen\(/).map((line) => line.split(":", 1)[0]);
  expect(new Set(opened)).toEqual(new Set(["src/linux/libc.ts"]));
});

test("only one file of the agent names CLI commands", () => {
  const below = code.filter(
    (path) => /^src\/(core|node|adapters|ports|wire|model|linux)\//.test(path) && !isTest(path),
  );
  // These are labels for key derivation and signatures, not commands.
  const marks = /"muster (invite|join) \d"|`muster (secret file|datagram) \d |"muster memory images\\n"/;
  const named = linesWith(below, /^(?!\s*(\/\/|\/?\*)).*\bmuster (?!=)/).filter((line) => !marks.test(line));
  expect(named.filter((line) => !line.startsWith("src/model/problems/advice-text.ts:"))).toEqual([]);
});

test("cores have no asynchronous code", () => {
  const cores = code.filter((path) => path.startsWith("src/core/") && !isTest(path));
  expect(linesWith(cores, /^[^*/]*\b(await|async|Promise)\b[ (<]/)).toEqual([]);
});

test("every port has a contract suite that runs over at least two adapters", () => {
  // These ports are trivial and cannot fail. Their fakes are in the simulator.
  const plain = new Set(["clock", "entropy", "logger"]);
  const breaches = list("src/ports/*.ts").flatMap((port) => {
    const name = basename(port, ".ts");
    const suite = `test/contract/${name}-suite.ts`;
    if (plain.has(name)) return [];
    if (!texts.has(suite)) return [`${port} has no ${suite}`];
    const runners = [...textOf(suite).matchAll(/export (?:async )?function (\w+)/g)].map(
      (match) => match[1] ?? "",
    );
    const users = code.filter((path) => isTest(path) && importsOf(path).includes(suite));
    const runs = users.flatMap((path) =>
      runners.flatMap((run) => [...textOf(path).matchAll(new RegExp(`\\b${run}\\(`, "g"))]),
    );
    return runs.length >= 2 ? [] : [`${suite} runs over ${runs.length} adapters`];
  });
  expect(breaches).toEqual([]);
});

test("every file is reached from the program, a test, a simulation, a benchmark or an example", () => {
  const entries = code.filter(
    (path) =>
      isTest(path) ||
      path === "src/addons/ui/web/main.tsx" ||
      path === "test/preload.ts" ||
      /^(src\/main|sim\/main|bench\/[^/]+|examples\/[^/]+|scripts\/[^/]+)\.ts$/.test(path),
  );
  const reached = new Set(entries);
  const queue = [...entries];
  for (let path = queue.pop(); path !== undefined; path = queue.pop())
    for (const next of [...importsOf(path), ...filesNamedBy(path)])
      if (texts.has(next) && !reached.has(next)) {
        reached.add(next);
        queue.push(next);
      }
  expect(code.filter((path) => !reached.has(path))).toEqual([]);
});

test("no file has a note about unfinished work", () => {
  const marks = /FIXME|XXX\b|TODO(?!\(#\d+\))/;
  expect(linesWith(others, marks)).toEqual([]);
});

test("no file names a developer's paths or registry", () => {
  const places = /\/work\/|\/tmp\/brief|registry\.npmjs/;
  // Without npm, setup.sh needs a default for the registry from which it downloads Bun.
  expect(linesWith(others, places).filter((line) => !line.includes("{NPM_CONFIG_REGISTRY:-"))).toEqual([]);
});

test("every dependency is used by shipped code, and pinned", () => {
  const manifest: {
    packageManager: string;
    scripts: object;
    dependencies: object;
    devDependencies: object;
    optionalDependencies: object;
  } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const isImported = (name: string, paths: readonly string[]): boolean =>
    paths.some((path) => new RegExp(`["']${name}(["'/])`).test(textOf(path)));
  const shipped = code.filter(
    (path) => path.startsWith("src/") && !isTest(path) && !path.includes("/testing/"),
  );
  expect(Object.keys(manifest.dependencies).filter((name) => !isImported(name, shipped))).toEqual([]);
  const versions = [...Object.values(manifest.dependencies), ...Object.values(manifest.devDependencies)];
  expect(versions.filter((version) => !/^\d+\.\d+\.\d+$/.test(String(version)))).toEqual([]);
  // With one of these scripts, npm prepares a git package in a temporary directory, and then links to it after deleting it.
  const preparing = ["build", "install", "postinstall", "preinstall", "prepack", "prepare"];
  expect(Object.keys(manifest.scripts).filter((name) => preparing.includes(name))).toEqual([]);
  // An installation by npm runs on the Bun that the project is tested with.
  const engines = Object.values(manifest.optionalDependencies).map((version) => `bun@${version}`);
  expect(new Set(engines)).toEqual(new Set([manifest.packageManager]));
});
