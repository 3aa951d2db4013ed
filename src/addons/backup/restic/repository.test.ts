import { expect, test } from "bun:test";
import { Repository } from "./repository.ts";

const fatal = "Fatal: unable to open config file: Stat:";
const retry = "Stat(<config/>) returned error, retrying after 1s: Stat:";

test.each([
  [`${fatal} The specified key does not exist.`, 1, true],
  [`${retry} The specified bucket does not exist`, undefined, true],
  ["Fatal: repository does not exist", 10, true],
  [`${fatal} The Access Key Id you provided does not exist in our records.`, 1, false],
  [`${fatal} dial tcp: connection refused\nIs there a repository at the following location?`, 1, false],
  ["", undefined, false],
])("only a missing repository is created: %j", async (stderr, exitCode, isCreated) => {
  const commands: string[] = [];
  const restic = async ([command = ""]: readonly string[], idleMs: number) => {
    commands.push(command);
    return { exitCode, stdout: "", stderr, idleMs };
  };
  await new Repository(restic, "/data", { signal: new AbortController().signal })
    .open({ mayCreate: true })
    .catch(String);
  expect(commands.includes("init")).toBe(isCreated);
});

test.each([0, 3])(
  "a removal fails if the server keeps the backup, and forget exits with %i",
  async (code) => {
    const listed = [{ id: "a1", time: "", hostname: "shop/db", paths: [], tags: ["add-on=backup"] }];
    const restic = async ([command]: readonly string[], idleMs: number) => {
      return {
        exitCode: command === "forget" ? code : 0,
        stdout: JSON.stringify(listed),
        stderr: "",
        idleMs,
      };
    };
    const repository = new Repository(restic, "/data", { signal: new AbortController().signal });
    expect(await repository.remove(await repository.list("shop")).catch(String)).toContain(
      "refuses to delete",
    );
  },
);
