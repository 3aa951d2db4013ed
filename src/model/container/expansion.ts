/** Expansion of `$(NAME)` in the variables and arguments of a container with `expand: true`. */

/** Linux allows 128 KiB for one argument, or for one variable with its name (MAX_ARG_STRLEN). */
export const variableBytesMax = 127 * 1024;
