import { expect, test } from "bun:test";
import { waitFor } from "../../../test/wait-for.ts";
import { withSteps } from "./progress-line.ts";

const screen = { size: () => ({ columns: 80, rows: 24 }), raw: () => () => {}, onResize: () => () => {} };

test.each([
  ["a terminal, which is cleared afterwards", screen, "\r\u001b[K"],
  ["a log", undefined, "s)\n"],
])("a step without progress is shown in %s", async (_, terminal, end) => {
  let output = "";
  const console = { terminal, writeError: async (text: unknown) => void (output += String(text)) };
  await withSteps({ context: { console }, flags: {} }, (setStep) => {
    setStep("uploading", ": 1 MB");
    return waitFor("the step is shown", async () => output.includes("uploading: 1 MB ("));
  });
  expect(output).toEndWith(end);
});
