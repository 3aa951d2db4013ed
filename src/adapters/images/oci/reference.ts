/** Parses image references with Docker's rules: `busybox` means docker.io/library/busybox:latest. */
import { splitRegistry, splitVersion } from "../../../model/images/image-name.ts";
import { ImageError } from "../../../ports/image-store.ts";

export interface ImageReference {
  /** The reference as the user wrote it. */
  readonly written: string;
  /** The registry host: `docker.io`, `ghcr.io`, `127.0.0.1:5000`, `[::1]:5000`. */
  readonly registry: string;
  /** The repository path, such as `library/busybox`. */
  readonly repository: string;
  /** The digest if there is one, otherwise the tag. A tag next to a digest is ignored. */
  readonly version: string;
  readonly isDigest: boolean;
  /** Replaces the node's own login for the registry. */
  readonly login?: { readonly user: string; readonly password: string } | undefined;
}

const repositoryBytesMax = 255;
const repositoryPattern =
  /^[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:\/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*$/;
const tagPattern = /^[A-Za-z0-9_][A-Za-z0-9._-]{0,127}$/;
const digestPattern = /^sha256:[0-9a-f]{64}$/;
const registryPattern =
  /^(?:\[[0-9a-fA-F:.]+\]|(?:[A-Za-z0-9]|[A-Za-z0-9][A-Za-z0-9-]*[A-Za-z0-9])(?:\.(?:[A-Za-z0-9]|[A-Za-z0-9][A-Za-z0-9-]*[A-Za-z0-9]))*)(?::[0-9]{1,5})?$/;

/** Parses a reference. Throws ImageError `bad-reference`. */
export function parseReference(text: string): ImageReference {
  const refuse = (detail: string): never => {
    throw new ImageError(`"${text}" is not an image reference: ${detail}`, {
      code: "bad-reference",
      reference: text,
      detail,
    });
  };
  if (text === "") return refuse("it is empty");
  if (/\s/.test(text)) return refuse("it has white space in it");
  if (/^[a-z+]+:\/\//i.test(text))
    return refuse('write it without "https://", as in registry.example/app:1.0');
  const { name, tag, digest } = splitVersion(text);
  if (digest !== undefined && !digestPattern.test(digest))
    return refuse(`"${digest}" is not a digest (sha256: and 64 hexadecimal digits)`);
  if (tag !== undefined && !tagPattern.test(tag))
    return refuse(`"${tag}" is not a tag (letters, digits, "_", "." and "-", at most 128)`);
  const { registry, repository } = splitRegistry(name);
  if (!registryPattern.test(registry) || !URL.canParse(`https://${registry}`))
    return refuse(`"${registry}" is not a registry's host or host:port`);
  if (repository.toLowerCase() !== repository)
    return refuse(`the name must be in lower case: "${name.toLowerCase()}"`);
  if (!repositoryPattern.test(repository))
    return refuse(
      `"${repository}" is not a name (lower-case letters and digits, separated by ".", "_", "-" or "/")`,
    );
  if (repository.length > repositoryBytesMax)
    return refuse(`the name is longer than ${repositoryBytesMax} characters`);
  return {
    written: text,
    registry,
    repository,
    version: digest ?? tag ?? "latest",
    isDigest: digest !== undefined,
  };
}

/** Returns the canonical form of a reference. */
export function formatReference(reference: ImageReference): string {
  const separator = reference.isDigest ? "@" : ":";
  return `${reference.registry}/${reference.repository}${separator}${reference.version}`;
}

export function isDigest(text: string): boolean {
  return digestPattern.test(text);
}

export function repositoryName({ registry, repository }: ImageReference): string {
  return `${registry}/${repository}`;
}
