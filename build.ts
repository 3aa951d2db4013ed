/**
 * The entry point of `bun run build`. A `build` script in package.json would break `npm install -g` from git:
 * npm prepares such a package in a temporary directory, links to that directory, and then removes it
 * (https://github.com/npm/cli/issues/9406).
 */
import "./scripts/build.ts";
