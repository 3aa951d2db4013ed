import { expect, test } from "bun:test";
import { createRoot } from "../root.ts";
import { isLockCommand } from "./lock-command.ts";

test("lock is recognized after any global option, but not as an option value or argument", () => {
  for (const { long = "", required } of createRoot({}).options.filter(
    ({ long: flag }) => flag !== "--version",
  ))
    expect(isLockCommand([long, ...(required ? ["value"] : []), "lock", "a"]), long).toBe(true);
  const lines = ["-n shop lock a", "-nshop --host=h lock a", "-n lock ps", "logs lock", "--json"];
  expect(lines.map((line) => isLockCommand(line.split(" ")))).toEqual([true, true, false, false, false]);
});
