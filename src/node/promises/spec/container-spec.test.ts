import { expect, test } from "bun:test";
import { containerOf, replicaOf, simulatedTerms } from "../../../core/supervisor/testing/simulated-terms.ts";
import type { Image } from "../../../model/images/image.ts";
import { containerSpecOf } from "./container-spec.ts";

const plain = { env: [], workingDirectory: "", user: "" };

function argsOf(image: Pick<Image["config"], "entrypoint" | "command">, given: object): readonly string[] {
  const template = containerOf("web", given);
  const terms = simulatedTerms(1, 0, replicaOf([template]));
  const place = {
    run: { id: "c", attempt: 1, template },
    addresses: [],
    volumes: new Map<string, string>(),
    machineName: "n1",
  };
  const found = { reference: "web:1", digest: "", layers: [], sizeBytes: 0, config: { ...plain, ...image } };
  return containerSpecOf(terms, found, place).args;
}

test.each([
  [{}, ["/entry", "cmd"]],
  [{ command: ["own"] }, ["/entry", "own"]],
  [{ entrypoint: ["/own"] }, ["/own"]],
  [{ entrypoint: [], command: ["own"] }, ["own"]],
  [{ entrypoint: [""], command: ["own"] }, ["own"]],
])("entrypoint and command combine with the image's, given %p", (given, args) => {
  expect(argsOf({ entrypoint: ["/entry"], command: ["cmd"] }, given)).toEqual(args);
});

test("an image's empty entrypoint is ignored", () => {
  expect(argsOf({ entrypoint: [""], command: ["cmd"] }, {})).toEqual(["cmd"]);
});
