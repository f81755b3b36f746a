// Defines nominal types over primitives, so that the compiler rejects mixing two kinds of number or
// string.

declare const brand: unique symbol;

export type Brand<Primitive, Name extends string> = Primitive & { readonly [brand]: Name };
