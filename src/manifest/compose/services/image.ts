/** A service's image: its `image`, or a name for the result of its `build`. */
import { splitVersion } from "../../../model/images/image-name.ts";
import { asRegistryImage } from "../../../model/images/own-image.ts";
import { describe } from "../../validation/check.ts";
import { expectText } from "../files/expect.ts";
import { memberOf, textOf, type MapTree, type TextTree } from "../files/tree.ts";
import { shellWord } from "../../../format/shell-quote.ts";
import { placeOf } from "../../yaml/tree.ts";
import { buildOf } from "./build.ts";
import type { ServiceContext } from "./service-context.ts";

export function imageOf(name: string, service: MapTree, context: ServiceContext): TextTree | undefined {
  const { project, namespace, builds, unbuilt, report } = context;
  const image = expectText(memberOf(service, "image"), "an image", report);
  const build = service.entries.get("build");
  const generated = (at: TextTree["at"]): TextTree => ({ kind: "text", at, value: `${namespace}-${name}` });
  if (builds !== undefined && build !== undefined && build.value.kind !== "nothing") {
    const built: TextTree = image?.value ? image : generated(build.key);
    const { name: repository, tag = "latest", digest } = splitVersion(asRegistryImage(built.value));
    if (digest !== undefined) report.refuse(built.at, "an image that is built needs a tag, and no digest");
    builds.set(name, buildOf(build.value, `${repository}:${tag}`, context));
    return built;
  }
  if (image !== undefined) {
    if (build !== undefined)
      report.note(
        build.key,
        `only muster apply --build builds ${name}: its image must be loaded, or in a registry (docker compose build --push ${name})`,
      );
    if (image.value.trim() !== "") return image;
    report.refuse(image.at, "image is empty");
    return undefined;
  }
  if (build === undefined) {
    report.refuse(service.at, "image is missing");
    return undefined;
  }
  const reference = `registry.example.com/${project.name}/${name}:1`;
  const word = (key: string, flag: string): string => {
    const text = textOf(memberOf(build.value, key));
    return text === undefined ? "" : ` ${flag} ${shellWord(text)}`;
  };
  const directory = textOf(build.value) ?? textOf(memberOf(build.value, "context")) ?? ".";
  const { folder } = build.value.at.source;
  const file = textOf(memberOf(build.value, "dockerfile"));
  const dockerfile = file === undefined ? "" : ` -f ${shellWord(`${directory.replace(/\/$/, "")}/${file}`)}`;
  const message = `${name} has no image: use muster apply --build, or a registry. In ${describe(folder)}: docker build -t ${reference}${dockerfile}${word("target", "--target")} ${shellWord(directory)} && docker push ${reference}; then write image: ${reference}`;
  if (unbuilt === undefined || build.value.kind === "nothing") {
    report.refuse(build.key, message);
    return undefined;
  }
  unbuilt.set(`${namespace}/${name}`, { ...placeOf(build.key), message });
  report.note(build.key, `only muster apply --build builds ${name}; other commands use its last build`);
  return generated(build.key);
}
