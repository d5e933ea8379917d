/** Makes control characters visible. A right-to-left override in a payload would otherwise reverse the text after it. */
import { options } from 'preact';

/** Tabs and line breaks are left to the layout. */
const CONTROL_CHARACTERS = /(?![\t\n]|\r\n)[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;
const TEXT_ATTRIBUTES = ['title', 'aria-label'];

export function escaped(text: string): string {
  return text.replace(CONTROL_CHARACTERS, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Escapes all text as it is rendered, so that no view can forget to. Links and actions keep the exact names. */
export function escapeRenderedText(): void {
  options.vnode = (vnode: { readonly type: unknown; props: unknown }) => {
    // the props of a text node are its text
    if (typeof vnode.props === 'string') vnode.props = escaped(vnode.props);
    if (typeof vnode.type !== 'string') return;
    const attributes = vnode.props as Record<string, unknown>;
    for (const name of TEXT_ATTRIBUTES) {
      const value = attributes[name];
      if (typeof value === 'string') attributes[name] = escaped(value);
    }
  };
}
