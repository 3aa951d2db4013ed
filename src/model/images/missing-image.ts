/** Messages about an image that its registry lacks or denies, and the hint to load it without a registry. */
import { causeText } from "../causes/cause.ts";
import { namespaceDefault } from "../deployment/declaration.ts";
import { advise } from "../problems/advice-text.ts";
import type { Advice, Advised } from "../problems/advice.ts";

export function formatMissingImage(reference: string): string {
  return causeText("image-missing", { image: reference });
}

/** Returns a phrase whose subject is the registry. */
export function formatDeniedImage(reference: string): string {
  return `denies access to ${reference}`;
}

export function loadImageCommand(image: string, namespace: string): Advice {
  return { kind: "load-image", image, ...(namespace !== namespaceDefault && { namespace }) };
}

export function loadImageAdvice(image: string, namespace = namespaceDefault): Advised {
  return advise`if you built the image yourself, load it: ${loadImageCommand(image, namespace)}`;
}

/**
 * Appends the hint for loading a local image to `next`. Omits the hint if `reference` has a digest, because
 * `docker save` writes such an image without its name.
 */
export function withLoadHint(next: string, reference: string, namespace?: string): Advised {
  return reference.includes("@") ? { next } : advise`${next}; ${loadImageAdvice(reference, namespace)}`;
}
