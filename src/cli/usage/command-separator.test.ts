import { expect, test } from "bun:test";
import type { CliContext } from "../terminal/console.ts";
import { insertCommandSeparator } from "./command-separator.ts";
import { createProgram } from "../program.ts";

const context: CliContext = {
  env: {},
  exitCode: 0,
  console: {
    write: async () => {},
    writeError: async () => {},
    input: async function* () {},
    interrupted: new AbortController().signal,
    terminal: undefined,
  },
};
const output = { out: () => {}, error: () => {} };
const textOf = async (line: string): Promise<string> => {
  const argv = line.split(" ");
  return insertCommandSeparator(argv, await createProgram(context, output)).join(" ");
};

test("arguments after the container's command are passed to it, including options", async () => {
  expect(await textOf("exec web sh -c ls")).toBe("exec web -- sh -c ls");
  expect(await textOf("exec -it -c app -n shop web sh -c ls")).toBe(
    "exec -it -c app -n shop web -- sh -c ls",
  );
  expect(await textOf("--json exec --user=7 web -t id -u")).toBe("--json exec --user=7 web -t -- id -u");
  expect(await textOf("run busybox -r 2 --name one sh -c date")).toBe(
    "run busybox -r 2 --name one -- sh -c date",
  );
  expect(await textOf("--data-dir lab exec web sh -c ls")).toBe("--data-dir lab exec web -- sh -c ls");
  expect(await textOf("lab exec --name two n1 muster ps --json")).toBe(
    "lab exec --name two n1 -- muster ps --json",
  );
});

test("the command of muster lock keeps its own --", async () => {
  expect(await textOf("lock files rm -f -- -old")).toBe("lock files -- rm -f -- -old");
  expect(await textOf("lock files --no-wait -- rm -- -old")).toBe("lock files --no-wait -- rm -- -old");
});

test.each([
  ["run --from app npm run migrate -- --dry-run", "run --from app -- npm run migrate -- --dry-run"],
  ["run --rm git git log -n 3 -- file", "run --rm git -- git log -n 3 -- file"],
  ["exec web grep -w -e one -- file", "exec web -- grep -w -e one -- file"],
  ["lab exec n1 muster exec web -- ls", "lab exec n1 -- muster exec web -- ls"],
])("a later -- and the options before it belong to the command: %s", async (line, expected) => {
  expect(await textOf(line)).toBe(expected);
});

test("a -- directly after the program's name only ends Muster's options", async () => {
  expect(await textOf("exec web sh -- -c ls")).toBe("exec web sh -- -c ls");
});

test("an unambiguous command line is left unchanged", async () => {
  for (const line of [
    "exec web -c app -- ls -l",
    "run busybox --wait",
    "exec web",
    "logs web --tail 3",
    "ps",
  ])
    expect(await textOf(line)).toBe(line);
});
