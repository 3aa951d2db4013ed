/** Lets a test deploy a missing image, as happens when the registry is too slow during the apply. */
import { spyOn } from "bun:test";
import { NodeImages } from "../src/node/containers/node-images.ts";
import { hasCode, ProblemError } from "../src/model/problems/problem.ts";

export function uncheckedImages(): Disposable {
  const summary: NodeImages["summary"] = Reflect.get(NodeImages.prototype, "summary");
  return spyOn(NodeImages.prototype, "summary").mockImplementation(async function (
    this: NodeImages,
    reference,
  ) {
    return summary.call(this, reference).catch((error: unknown) => {
      throw hasCode(error, "not-found")
        ? new ProblemError({ code: "unreachable", message: "timed out" })
        : error;
    });
  });
}
