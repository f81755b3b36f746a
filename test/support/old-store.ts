// Contains a tar archive of a store written before streams had an identity. It contains the stream
// O with five messages, its consumer D with two acknowledged, its mirror M, and the streams Q and
// P, which source from O. P has been purged.

const archive = `
H4sIAAAAAAAAA+1cC1ATZx4PCOow1UrxffYaI45WIewrWQlXRUSxJxB8XJ0pYozJGgIhi5tEHg4K45yvalvt6d1Y6vlg0FPP
ae+s1s5cEW0drXJ3taf2FGnB84HXsWjpqXOnd7tJFpJNNpslyWbofb9hZr/v/z3+//3++z3291+iTJNFHBANXKVyXmlwr840
rEJhBIJgFMZpOY5DiEyuirxpMpnDZtdTcrmMIkl7oHpC5f0UyrQSwm6zU4S+LGJPgij/I6gMgmE1rgL+lwKe/ldaSENpBHQw
Dlb7+p1//sOIGsJlcigCtvgA+L/X/wYLobeGX4fT/xgmYv4jOKYG/pcCnv5PzonMFiB6/4cR+jkA678U4PjflbKF9zkQ739U
DUPA/1KAx/8F4XwCxJ3/aDmM0SngfynA63+SMpvMVpsSDl2H0PkPoV/2vP2vUsHg/CcJ8l7Nzpn98/zcZYk32n9y7H5SjFt+
8OHJXdVDjn0pVD6eTjOyQlVKYaFCK58un65IURUVFSVnHB5x9Mz2C0yFAf4qrE79KK0874E+GncNwIJ3/pcR9nC5Rmj+42oV
Z//H1GoIzH8pkJedA9+iJ/BqhYH2vJ0wKjQKej1Wp8JIKgItgtUaFNbAsFKdjqSr8NcVKQoDaV1hNik0qxVWfRlBVy+ghRRh
J6x2M2ml8xZzmdluo4Vl+kodXdvmKCMom0KTCrtEZTaTR255lZ3wyOpNdJdQb0VdOUHpbI7lJYTB7tWFzmauJlwSo9lm0FOM
5aTFSOu12UnK2Y9ihdlC0AKro0xHEeUWs0FPq6Jb2EgHZWDUFvbchVZRU8TcXFk5Rdhsrjuxklamud5iISt0RjPltGGF3mIj
aDPMFEVSXKmN0FuYMXRnjYS1SmckLPToeMvKHZSpV+RSQJEWi6NcV2xkBstdwg6fzj2omtU1bHVmDOx2S69B9IQ16u16xjM6
q95uU1LESqWFWEXQdRSQoqam5oHj9qkRiRMdHv4PMP9tNnoQw/EqIO78x7z/q9QwCs5/UkDY/z0+gpUW0tQXHQLrPwKpPP0P
0/7HmQtY/yWA83yXq81hz3UvPJmb1V7zwUQ2z3ct2jjL9OzNhpdCbY/R6XgPeW0AWxO3n5/6+ZChj5k2cR5tAmHcqj1TDxyP
vVLM1I/rbXO57XZ2kmFgT71UmeuYyoBU6vNnLlqYBiuhIQn59EqautA5LVIXOrcNjVwrh5lzrJyuOCRhSAK968Dz66YMbzt7
V8G9n4IARtbv7Jpz9HLMSda2WLe89MQdv7bFBGcbwrENQeZXwt1z1v+aa9u3AWyr7NrWtuGg7AxrGzs2h6vvhmIbyrEN/XDt
szljtJpcrm0bY2W82P59lunv8Xd7bItzy4fldoZiG8axDYNrbx/NePF2K9e25AEyXtwofu73o99e+g/Wtni3fMrL90KxTcWx
TTXMOPX0uGUNw7i2nQpg2/1H1J4nyQsyMbfugfxVe9CRfnTHpnUfJQRRFaAfQnj/N1uNRGVIOoTe/xiy1/v8p1Yz/D/Y/yMP
5/49a+684hj+vXuye4Fl14uBnHLuVcbJs2sg2w8X3Pa1PjVqG5OPnJvpv/XoTNd1eCa35GDDwaS8LWNmeUvlPvX8y8Xmg0f3
nt1Jz0Y23GTSx9oeLnna+J2mr32FCp75Pz/q/D+I/0kCXv9Hmf9HAP8nCVh+vwmFbc1H6npeCX75aP0f2i7++b5QOS///+8x
ORvs159ivPx/w/OL/nToF7t3R+OuAVjwzv9o8/+A/5EEQfP/KI6kY375//mA/+8n/L/uRvP3CSkfz/Hwf4D5H13+HwPnPykg
7P+I8/8w7vP9F46i4PwnCbj8fW3RTmvjX6q3CvH3n6nUY1eVvJIZansx/P869ahBW5s+KxDD/795ac2gb+LOr+Hy/4kd4eX/
Z565N3T/D+TrYvj/oYiypNP0eSKX/796Mrz8/+hJT9/a/JtdBWL4/3uLtA9Pjb1QyuX/H68JL/9/8tOFF1aQn2rF8P+yxfXz
dp+YUMrl/7/MDy//j+biexdMa90rhv/XXrxUp1PsyOXy/5unhJf/nz2gJutx3dRDAUYpKAiv/5Hnf3Gf/V+tRlGw/ksBlv/d
E8O/drMxJW68SCz/y/bD5gfH+m9f62OlJ//r5nm/qXZdZV0zWHn2xne9+N7Jh8LJ/07j5Hv1+q/PlrNXrjzTWZ+h19i1Jd6j
Fj3VfSzsmJJWX3I27j6TDhdvzDP/86LG/7re/yEInP8lAa//JeV/EB/+RwXif5KA4X86guB/VNOwdDjdL/+T1//4Hxd543EP
WkXNj538mYHnx48a/sYYb/8HmP/R5X/A/39JAmH/R57/QVHcl/8B678k4PI3J/9WP+M9xelBQvyNvGpTRwx1LTvU9mL4n4+b
Xnzt+IKaa2L4nxOF9teud67sznDXZ9uMPuLN/zDw4H8YSmd8+/D69vFdKVwTJwTQa3rui/jdq3/7R1Ydy2Jc/9Udv+pietQh
47u0/7wVv/YoV932AOpaTo1f0n3n+UZWHXsHU/R3BdShY+J2vDohvb2aqy4mAPFSfn7b/ozUvZ+w6ljihfxZp4A6bGJjR+a8
5ldOcdWVB1B3tXFv5fqc8xdZdez7UdIjIXWqtBP7yW7s8iP+zgGcEF7/Jfj+T+2H/8HA+i8FWP7n7Rj+tftr9xwNlf9h+2Hz
k2L8t6/1sdIP/yM3ua4ePMyy93d58T25rQck/P4v/HxP8dktmcfx2g+ZdKS+E+SZ/9qof/8Hzv+SgNf/PS/uoT8J4v2vpv+A
/6VAEP7PDvUJ6IP/EfD7H9IgKP+HyAULnf8wHOX4H4fA739JA4b/nerkf91MaDZD8QagghElhKIQhnpTwUYHpV9uIXQenXgk
jYTFvIqgdOWkxWyoooV6i4WhVg2lvSKikuFnzXa3vEJPJzVo7wrhIn7dPbl4X4bS1Vf1dmG20r602t3MM9OD2Upbp4IRN7fM
6COsRqcUdvbpzQxDQRGpTx5fOmfIeO9qtF0XFgQ1/+lhtRN9/08AofmP4DB3/qM4iP9LAvb7/mMa3YNzhZN07DvYllGmEWu3
tyULlf9U5ubV9j05vO93mLs0a+Stw4u+cxxnSgf4lCZg2LjBG0ecYEIRzCvh4G5naV3d3Jrmgg1ZKdQL7oIBsVdzP5n3r0Nf
HOyRxLXnLz93f9vo2VIMzv8BeOe/dPFfGEIwn/gvBvgfScDs/3GxQcR/4fR03P/v/2iZkKsrQst8Ua8glUscEIQSiqJ+Fxc2
OpwZO6GrMFuNZAUtRDyPID/uCPHpUWpLcZXjr9F+JgGkQ4D1P7rxf/D/v5JA2P89PpI2/g/2f0nAjd+/9Hjp5obb/90lFL+/
s61lcQVZBYfaXkz8f9w7X998a2dmjpj4f2LF8ZsdqbnmPsT/N7RcefmrWy0fiIn/N8uT3j/QtE/Zh/j/htatS1ubs1Ax8f/S
b292tkxAMvoQ/2+avPg/Y5+23hET/79ya+HI2M76CX2I/6/bLP+BipcViYn/r9xsaGla1z2/D/H/Te/qr7V03S3h7xzACeH1
P0rxf8D/SgLP+D/f2g3i/8Hkwx//fydv41drpk+/xqSj/TtBAAAAAAAAAAAAAAD9H/8DKbdhUAB4AAA=
`;

/** Unpacks the store into the directory, which can then be used as a `store_dir`. */
export async function unpackOldStore(directory: string): Promise<void> {
  await new Bun.Archive(Buffer.from(archive, "base64")).extract(directory);
}
