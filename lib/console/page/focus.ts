let observer: MutationObserver | undefined;

/**
 * A closing dialog returns the focus to its button, but the action may remove that button, before or after. The browser
 * would then start again at the top of the page, so the closest remaining container takes the focus.
 */
export function keepFocusNear(button: HTMLElement): void {
  const containers: HTMLElement[] = [];
  for (let parent = button.parentElement; parent; parent = parent.parentElement)
    if (parent.matches('li, section, main')) containers.push(parent);
  observer?.disconnect();
  observer = new MutationObserver(() => {
    if (button.isConnected || document.querySelector('dialog')) return;
    observer?.disconnect();
    const closest = containers.find(({ isConnected }) => isConnected);
    if (!closest || document.activeElement !== document.body) return;
    closest.tabIndex = -1;
    closest.focus({ preventScroll: true });
  });
  observer.observe(document.body, { childList: true, subtree: true });
}
