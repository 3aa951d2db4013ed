/**
 * Returns a service's image. Muster does not build images, so a service that has `build` and no `image` gets
 * an error with the Docker commands that build and push it.
 */
import { describe } from "../../validation/check.ts";
import { expectText } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { shownPath } from "../files/shown-path.ts";
import { memberOf, textOf, type MapTree, type TextTree } from "../files/tree.ts";

export function imageOf(
  name: string,
  service: MapTree,
  project: string,
  report: Report,
): TextTree | undefined {
  const image = expectText(memberOf(service, "image"), "an image", report);
  const build = service.entries.get("build");
  if (image !== undefined) {
    if (build !== undefined)
      report.note(
        build.key,
        `Muster does not build ${name}: its image must be in a registry (docker compose build --push ${name})`,
      );
    if (image.value.trim() !== "") return image;
    report.refuse(image.at, "image is empty");
    return undefined;
  }
  if (build === undefined) {
    report.refuse(service.at, "image is missing");
    return undefined;
  }
  const reference = `registry.example.com/${project}/${name}:1`;
  const word = (key: string, flag: string): string => {
    const text = textOf(memberOf(build.value, key));
    return text === undefined ? "" : ` ${flag} ${quotedWord(text)}`;
  };
  const context = textOf(build.value) ?? textOf(memberOf(build.value, "context")) ?? ".";
  const { folder } = build.value.at.source;
  const file = textOf(memberOf(build.value, "dockerfile"));
  const dockerfile = file === undefined ? "" : ` -f ${quotedWord(`${context.replace(/\/$/, "")}/${file}`)}`;
  report.refuse(
    build.key,
    `Muster does not build images. In ${describe(shownPath(folder, ""))}: docker build -t ${reference}${dockerfile}${word("target", "--target")} ${quotedWord(context)} && docker push ${reference}; then write image: ${reference}`,
  );
  return undefined;
}

function quotedWord(text: string): string {
  return /^[\w./:@%+=-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`;
}
